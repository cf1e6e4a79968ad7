"""All is measured, the dashboards have something to show, and what breaks is told of, and that it is over."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from support import REPOSITORY
from support.cluster import Cluster
from support.incidents import runbook
from support.nodes import Node, wait_for
from support.prometheus import Prometheus
from support.rabbit import SERVICE, RabbitCluster
from support.targets import only_in_drills, only_in_test_all

testinfra_hosts = ["ansible://ops1"]
pytestmark = pytest.mark.broker("rabbitmq")

FILES = "/etc/ssl/celery-platform"

#: What Prometheus takes for a minute is two seconds here, so that alerts that wait for an hour come in two minutes.
PACE = {"site_pace": 30}
HOOK = "http://127.0.0.1:9999/"
#: What Alertmanager posts, one JSON document a line.
POSTED = "/run/alerts.jsonl"
RECEIVER = f"""
import http.server
class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        with open({POSTED!r}, "ab") as posted:
            posted.write(body.replace(b"\\n", b" ") + b"\\n")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"ok")
http.server.HTTPServer(("127.0.0.1", 9999), Receiver).serve_forever()
"""


@pytest.fixture(scope="module")
def prometheus(node: Node) -> Prometheus:
    """Return the site's Prometheus, once it has looked at all its targets."""
    found = Prometheus(node)
    wait_for("a look at all targets", lambda: found.query('up{job="certificates"}'), seconds=120, every=2)
    return found


@only_in_test_all
def test_workers_of_a_drained_host_raise_no_alert(cluster: Cluster, prometheus: Prometheus) -> None:
    node = cluster.application
    drained = 'celery_host_drained{instance="app2"}'

    def evaluated(name: str) -> str:
        rule = next(rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"] if rule["name"] == name)
        assert rule["health"] == "ok", rule
        return str(rule["lastEvaluation"])

    try:
        shown, code = node.type_make("drain HOST=app2")
        assert code == 0, shown
        wait_for("the metric", lambda: prometheus.query(drained), seconds=60, every=2)
        wait_for("workers that are down", lambda: prometheus.query('celery_worker_up{worker=~".*[.]app2"} == 0'), seconds=90, every=2)
        # The first of these evaluations may have started before the workers were down.
        evaluations = set()
        wait_for("two evaluations of the rule", lambda: evaluations.add(evaluated("CeleryWorkerDown")) or len(evaluations) > 2, every=2)
        assert not prometheus.query('ALERTS{alertname="CeleryWorkerDown"}')
    finally:
        shown, code = node.type_make("undrain HOST=app2")
    assert code == 0, shown
    wait_for("its end", lambda: not prometheus.query(drained), seconds=60, every=2)


@pytest.fixture(scope="module")
def traffic(cluster: Cluster, prometheus: Prometheus) -> None:
    """Run tasks that succeed and one that fails for good, and wait until Prometheus knows."""
    cluster.application.celery_python("app.send_task('orders.tasks.decline_payment', (1,), queue='critical')")
    cluster.application.host.check_output("celery-exec python -m orders.demo")
    wait_for("the failure", lambda: prometheus.query("celery_dead_letters_total > 0"), seconds=120, every=2)
    wait_for("the successes", lambda: prometheus.query('rate(celery_tasks_total{state="succeeded"}[5m]) > 0'), seconds=120, every=2)


def test_all_targets_are_up(cluster: Cluster, prometheus: Prometheus) -> None:
    def down() -> list[dict[str, Any]]:
        return [series["metric"] for series in prometheus.query("up == 0 or probe_success == 0")]

    wait_for("all targets", lambda: not down(), seconds=60, every=2)
    jobs = {(series["metric"]["job"], series["metric"]["instance"]) for series in prometheus.query("up")}
    data, all_hosts = list(cluster.nodes), [*cluster.nodes, "app1", "app2", "ops1"]
    assert jobs >= {(job, host) for job in ("redis", "sentinel", "rabbitmq", "rabbitmq_detailed") for host in data}
    assert jobs >= {("node", host) for host in all_hosts}
    assert jobs >= {(job, "ops1") for job in ("prometheus", "alertmanager", "celery", "blackbox")}


def test_the_certificates_of_all_services_are_watched(prometheus: Prometheus) -> None:
    watched = prometheus.query("(probe_ssl_earliest_cert_expiry - time()) / 86400")
    assert {series["metric"]["service"] for series in watched} >= {"redis", "sentinel", "rabbitmq"}
    assert all(float(series["value"][1]) > 300 for series in watched)


def test_the_exporter_tells_what_runs(cluster: Cluster, prometheus: Prometheus, traffic: None) -> None:
    workers = {f"celery@{worker}.app{number}" for worker in ("critical", "default", "batch") for number in (1, 2)}
    assert {series["metric"]["worker"] for series in prometheus.query("celery_worker_up == 1")} == workers
    assert [series["value"][1] for series in prometheus.query("celery_broker_up")] == ["1"]
    assert prometheus.query("time() - celery_beat_last_tick_timestamp_seconds < 60")
    # The last one to end: Prometheus asks every 15 s.
    runtime = 'celery_task_runtime_seconds_count{task="orders.tasks.batch_import"}'
    wait_for("the time that a task took", lambda: prometheus.query(runtime), seconds=60, every=2)


def test_old_results_go_by_themselves(cluster: Cluster, traffic: None) -> None:
    client = cluster.client(cluster.master())
    client.connection_pool.connection_kwargs["db"] = 1
    left = {key: client.ttl(key) for key in client.scan_iter("orders:celery-task-meta-*")}
    assert len(left) >= 60
    assert all(0 < seconds <= 24 * 60 * 60 for seconds in left.values()), left


#: A cache, tasks that wait in Redis, and periodic tasks that have already run.
OF_OTHER_SITES = ('job="redis_cache"', "celery_scheduled", "celery_periodic_task_last_success")


@pytest.mark.parametrize("dashboard", ["overview", "workers", "brokers"])
@pytest.mark.promise("Every dashboard panel has data")
def test_no_panel_is_empty(prometheus: Prometheus, traffic: None, dashboard: str) -> None:
    """The page gives what the repository has, and each of its queries has a result."""
    text = prometheus.get(f"user/dashboards/{dashboard}.json")
    assert text == (REPOSITORY / f"roles/dashboards/files/dashboards/{dashboard}.json").read_bytes()
    panels = [panel for panel in json.loads(text)["panels"] if panel["type"] != "row"]
    assert len(panels) > 10

    def empty() -> list[str]:
        return [
            f"{panel['title']}: {target['expr']}"
            for panel in panels
            for target in panel["targets"]
            if not any(name in target["expr"] for name in OF_OTHER_SITES)
            and not prometheus.query(target["expr"].replace("$__rate_interval", "1m").replace("$task", ".*").replace("$application", ".*"))
        ]

    wait_for("no empty panel", lambda: not empty(), seconds=90, every=5)


@pytest.mark.parametrize("page", ["dashboards/", "dashboards/viewer.js", "dashboards/chart.js", "runbooks/RedisDown.html"])
def test_pages_are_there(prometheus: Prometheus, page: str) -> None:
    assert len(prometheus.get(f"user/{page}")) > 200


def test_each_alert_names_a_runbook_that_is_there(prometheus: Prometheus) -> None:
    rules = [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"] if rule["type"] == "alerting"]
    assert len(rules) > 20
    for rule in rules:
        address = rule["annotations"]["runbook_url"]
        assert address.startswith(prometheus.address), address
        assert rule["name"].encode() in prometheus.get(address.removeprefix(prometheus.address)), address


#: Hosts that have what a runbook's command is about, by what it begins with or names.
HOSTS_OF_COMMANDS = {
    "(systemctl|journalctl) .*prometheus": "ops1",
    "systemctl .*(redis|rabbitmq)": "data1",
    "df .*(redis|rabbitmq)": "data1",
    "rabbitmq(ctl|-)|rcli|nft |apt-get": "data1",
    "systemctl|celery-exec|journalctl|ls ": "app1",
    "amtool|promtool|df ": "ops1",
}
#: What stands for something of one's own there.
PLACEHOLDERS = {
    "shop.reports.daily": "celery_platform.ping",
    "shop": "orders",
    "<worker>": "critical",
    "<file>": "/etc/prometheus/celery-platform-rules/*.yml",
    "<job>": "node",
    "<service>": "celery-orders-beat",
    "journalctl -fu": "journalctl -u",
    "purge -Q": "purge --force -Q",
    "dead-letters purge": "dead-letters purge --yes",
    "dead-letters replay": "dead-letters replay --yes",
    " ID": " $(celery-exec celery-platform dead-letters list | sed -n 2p | cut -f1)",
}


def runbook_commands(section: str) -> dict[str, set[str]]:
    """Return the commands in a section of all runbooks, by the host that has what they are about."""
    found: dict[str, set[str]] = {}
    for page in runbook.pages():
        for command in runbook.code(page, section):
            # This module's broker is RabbitMQ, where scheduled tasks can only be cancelled by ID.
            if page.startswith("Redis") and "scheduled cancel --all" in command:
                continue
            host = next((host for word, host in HOSTS_OF_COMMANDS.items() if re.match(word, command)), None)
            # Words of a sentence, and services of other sites.
            if host and " " in command and not command.endswith((" restart", "@cache")):
                for name, own in PLACEHOLDERS.items():
                    command = command.replace(name, own)
                # What a filter lets through depends on what goes on.
                found.setdefault(host, set()).add(command.partition(" | grep")[0])
    return found


@only_in_test_all
@pytest.mark.parametrize(("section", "least"), [("Diagnosis", 40), ("Resolution", 25)])
def test_the_commands_of_runbooks_work(cluster: Cluster, node: Node, section: str, least: int) -> None:
    define = runbook.rcli_definition()
    password = cluster.secrets["vault_redis_operator_password"]
    commands = runbook_commands(section)
    assert sum(map(len, commands.values())) > least
    failed: dict[str, str] = {}

    def works(host: Node, command: str) -> bool:
        done = host.host.run("echo %s | bash -c %s", password, f"{define}\n{command}")
        failed[command] = f"{done.stdout[-300:]} {done.stderr[-300:]}"
        return not (done.rc or "NOPERM" in done.stdout or "(error)" in done.stdout)

    for name, host in {"data1": cluster.nodes["data1"], "app1": cluster.application, "ops1": node}.items():
        for command in sorted(commands[name]):
            if "dead-letters list |" in command:
                cluster.application.host.check_output("celery-exec celery -A celery_platform.worker:app call orders.nobody")
            with suppress(AssertionError):
                # One that restarts a service, or lets another one take over, is in the way of the next.
                wait_for(
                    command, lambda host=host, command=command: works(host, command), seconds=60 if section == "Resolution" else 1, every=5
                )
                del failed[command]
    if section == "Resolution":
        # As runbooks say: this brings all into its state again.
        node.converge()
    assert not failed, json.dumps(failed, indent=2)


def answer(host: Node, address: str, certificate: bool = False) -> str:
    """Return the status that a host gets for a page, or what went wrong on the way to it."""
    return host.python(
        f"""
import ssl, urllib.request
context = ssl.create_default_context(cafile="{FILES}/ca.crt")
if {certificate}:
    context.load_cert_chain("{FILES}/host.crt", "{FILES}/host.key")
try:
    print(urllib.request.urlopen("{address}", context=context, timeout=5).status)
except Exception as error:
    print(getattr(error, "code", error))
"""
    ).strip()


@pytest.mark.promise("Web interfaces and exporters refuse")
def test_nobody_is_let_in_without_password_or_certificate(cluster: Cluster, node: Node) -> None:
    """Pages are asked for from another host; metrics from the one host that a firewall lets through."""
    pages = [
        "",
        "prometheus/",
        "prometheus/api/v1/query?query=up",
        "prometheus/user/dashboards/",
        "alertmanager/",
        "flower/",
        "flower/metrics",
    ]
    assert {page: answer(cluster.application, f"https://{node.address}/{page}") for page in pages} == dict.fromkeys(pages, "401")
    listening = {line.split()[3] for line in node.host.check_output("ss -tlnH").splitlines()}
    outside = {int(address.rpartition(":")[2]) for address in listening if not address.startswith(("127.", "[::1]"))}
    assert outside <= {22, 443, 9100}
    data, app = cluster.nodes["data1"], cluster.application
    for host, port in ((node, 9100), (app, 9100), (data, 9100), (data, 9121), (data, 9122), (data, 15691)):
        metrics = f"{host.address}:{port}/metrics"
        assert answer(node, f"https://{metrics}", certificate=True) == "200"
        assert "alert" in answer(node, f"https://{metrics}"), metrics
        assert answer(node, f"http://{metrics}") != "200", metrics


def test_services_are_sandboxed(cluster: Cluster, node: Node) -> None:
    units = {
        node: ["prometheus", "prometheus-alertmanager", "prometheus-blackbox-exporter", "prometheus-celery-exporter", "flower", "nginx"],
        cluster.nodes["data1"]: ["prometheus-node-exporter", "prometheus-redis-exporter", "prometheus-sentinel-exporter"],
    }
    for host, names in units.items():
        for name in names:
            told = host.host.check_output(f"systemd-analyze security {name} --no-pager | tail -1")
            assert float(told.rpartition("service: ")[2].split()[0]) <= 1.5, told


# --- Alerts ---


class Webhook:
    """What Alertmanager posted."""

    def __init__(self, node: Node) -> None:
        self.node = node

    def messages(self) -> list[tuple[str, str, str]]:
        """Return for each message whether it fires or is resolved, its alert, and its text."""
        found = []
        for body in map(json.loads, self.node.host.run(f"cat {POSTED}").stdout.splitlines()):
            (attachment,) = body["attachments"]
            status, alert = re.match(r"(\w+) \w*: (\w+) in ", attachment["title"]).groups()  # type: ignore[union-attr]
            found.append((status, alert, attachment["text"]))
        return found

    def told(self, status: str) -> set[str]:
        """Return the alerts that it told of as FIRING or RESOLVED."""
        return {alert for found, alert, _ in self.messages() if found == status}

    def tells(self, status: str, alerts: set[str]) -> None:
        """Wait until it told of all these alerts."""
        with suppress(AssertionError):
            wait_for("alerts", lambda: alerts <= self.told(status), seconds=180, every=2)
        assert alerts - self.told(status) == set(), status

    def forget(self) -> None:
        """Empty it."""
        self.node.host.check_output(f"rm -f {POSTED}")


@pytest.fixture(scope="module")
def webhook(cluster: Cluster, node: Node) -> Iterator[Webhook]:
    """Let alerts go to a receiver on the host itself, soon."""
    node.host.check_output("systemd-run --quiet --collect --unit=test-webhook python3 -c %s", RECEIVER)
    tags = "--tags=prometheus,alertmanager"
    cluster.application.converge(tags, "-e", json.dumps(PACE | {"alertmanager_webhook": HOOK}))
    found = Webhook(node)
    yield found
    cluster.application.converge(tags)
    node.host.check_output("systemctl stop test-webhook")
    found.forget()


@only_in_drills
@pytest.mark.promise("Nine simultaneous faults")
def test_what_breaks_is_told_of_and_that_it_is_over(cluster: RabbitCluster, webhook: Webhook, traffic: None) -> None:
    """The dead letter of `traffic` is the first of them. Each repair is what its runbook says."""
    data, app = cluster.nodes, cluster.workers
    replica = next(name for name in data if name != cluster.master())
    limit = cluster.client(replica).config_get("maxmemory")["maxmemory"]
    expected = {"CeleryDeadLetters", "CeleryWorkerDown", "CeleryQueueStalled", "CeleryBeatStale", "RabbitmqNodeDown"}
    expected |= {"RedisMemoryFull", "TargetMissing", "HostDiskFull", "CertificateAboutToExpire"}
    certificate = ["--tags=pki,redis,redis_sentinel,rabbitmq,exporters", "--limit=data2"]
    try:
        cluster.application.converge(*certificate, "-e", json.dumps({"pki_certificate_days": 2, "pki_renew_days": 1, "pki_replace": True}))
        data["data3"].host.check_output(f"systemctl stop {SERVICE}")
        data["data1"].host.check_output("systemctl stop prometheus-redis-exporter")
        app[1].host.check_output("systemctl stop celery-orders-worker@default")
        app[1].host.check_output("mkdir -p /srv/full && mount -t tmpfs -o size=20m tmpfs /srv/full && fallocate -l 20M /srv/full/x")
        for worker in app:
            worker.host.check_output("systemctl stop celery-orders-beat && systemctl kill --signal=STOP celery-orders-worker@batch")
        cluster.client(replica).config_set("maxmemory", 1024 * 1024)
        cluster.application.celery_python("[app.send_task('orders.tasks.batch_import', (0,)) for _ in range(5)]")
        webhook.tells("FIRING", expected)
    finally:
        data["data3"].host.check_output(f"systemctl start {SERVICE}")
        data["data1"].host.check_output("systemctl start prometheus-redis-exporter")
        app[1].host.check_output("systemctl start celery-orders-worker@default; umount /srv/full; rm -d /srv/full")
        for worker in app:
            worker.host.check_output("systemctl kill --signal=CONT celery-orders-worker@batch; systemctl start celery-orders-beat")
        cluster.client(replica).config_set("maxmemory", limit)
        cluster.application.host.check_output("celery-exec celery-platform dead-letters purge --all --yes")
        cluster.application.converge(*certificate)
    webhook.tells("RESOLVED", expected)
    (REPOSITORY / ".lab/alerts.txt").write_text("\n\n".join(" ".join(message) for message in webhook.messages()))
    assert all("Runbook: https://" in text for _, _, text in webhook.messages())


@only_in_drills
@pytest.mark.promise("The loss of two of three")
def test_a_broker_that_is_down_is_one_alert(cluster: RabbitCluster, webhook: Webhook) -> None:
    """Not one per queue, worker and node."""
    cluster.whole()
    webhook.forget()
    nodes = [cluster.nodes[name].host for name in ("data2", "data3")]
    try:
        for host in nodes:
            host.check_output(f"systemctl kill --signal=KILL {SERVICE}; systemctl stop {SERVICE}")
        webhook.tells("FIRING", {"RabbitmqMajorityDown"})
        time.sleep(30)
        assert {alert for alert in webhook.told("FIRING") if alert.startswith(("Celery", "RabbitmqNode", "RabbitmqQuorum"))} == set()
    finally:
        for host in nodes:
            host.check_output(f"systemctl start {SERVICE}")
    cluster.whole()
