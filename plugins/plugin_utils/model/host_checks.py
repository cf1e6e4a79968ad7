"""The state that `status` and the hosts' timers expect of a machine."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from ...module_utils.formats.receivers import ALLOWED, Receiver
from ...module_utils.health.applications import Threshold
from ...module_utils.health.expected import Expected
from ...module_utils.health.findings import CHECKS, RELAYED_ALERTS
from ...module_utils.host.checks_layout import APT_SETTINGS, FILES, PROGRAM, RABBITMQ_IDS, RUNTIME, SETTINGS, STATE, TEXTFILE, TIMER
from ..syntax.addresses import endpoint, local_address
from ..variables.queues import queue_list
from .inputs import Settings, as_number
from .network import Flow
from .section import Section, as_data, derived

#: The files of module_utils that the timer imports, besides the package `health`.
LIBRARY = (
    *(f"host/{name}" for name in ("certificate_fields", "listeners", "ownership", "safe_paths", "service_health", "systemctl")),
    *(f"host/{name}" for name in ("checks_layout", "systemd_units", "text", "tls_handshake", "unit_files", "verified_files")),
    *(f"formats/{name}" for name in ("layout", "plain_layout", "receivers", "text")),
    *(f"rabbitmq/{name}" for name in ("cli", "erlang", "programs", "queries")),
    *("backups/data_identity", "host/deployment_record", "host/pending_files"),
    *("redis/client", "redis/contents", "redis/paging", "redis/__init__", "releases/service_state"),
)
#: The number of hosts in a group that check an application's work. The second host reports while the first host's workers are down.
REPORTERS = 2


def read_threshold(settings: Settings, variable: str, application: str = "", key: str = "") -> Threshold:
    """Return the threshold of an alert. With the `key` that names the subject of an exception, it has the application's exceptions."""
    overrides = settings.items(f"{variable}_overrides") if key else []
    # Put this application's overrides last, so that they replace the general ones.
    matching = [one for scope in ("", application) for one in overrides if (one.get("application") or "") == scope]
    return Threshold(settings.number(variable), {str(one[key]): as_number(one["seconds"]) for one in matching})


@dataclass(frozen=True)
class HostChecks(Section):
    """The role host_checks. `status` has no facts, so `expected` must not depend on any."""

    account = "celery-checks"
    files = FILES
    settings_file = SETTINGS
    program = PROGRAM
    state = STATE
    textfile = TEXTFILE
    apt_settings = APT_SETTINGS
    rabbitmq_ids = RABBITMQ_IDS
    allowed_webhooks = ALLOWED

    def _has(self, role: str) -> bool:
        return role in self.model.site.roles

    @derived
    def unknown_names(self) -> list[str]:
        return [name for name in self.settings.items("host_checks_ignored") if name not in (*CHECKS, *RELAYED_ALERTS)]

    @derived
    def application_units(self) -> list[str]:
        """The units of the application that this inventory host runs."""
        if not self._has("celery_app"):
            return []
        settings, application = self.settings, self.model.celery_app
        ends = [f"worker@{worker['name']}.service" for worker in settings.items("celery_worker_list") if self._has("celery_worker")]
        ends += ["beat.service"] if self._has("celery_beat") else []
        ends += [
            f"timer@{one['name']}.timer" if one.get("schedule") else f"companion@{one['name']}.service"
            for one in application.fleet.companions
        ]
        return [f"{application.files.units}-{end}" for end in ends]

    @derived
    def units(self) -> list[str]:
        """The units that must run, except those of the machine's aliases."""
        if not self._has("host_checks"):
            return []
        model, redis = self.model, self.model.redis
        by_role = {
            "redis": redis.service,
            "redis_sentinel": model.redis_sentinel.service,
            "rabbitmq": model.rabbitmq.service,
            "monitoring_proxy": "nginx.service",
            "prometheus": "prometheus.service",
            "alertmanager": "prometheus-alertmanager.service",
            "log_forwarder": "log-forwarder.service",
            "host_checks": f"{TIMER}.timer",
        }
        units = [unit for role, unit in by_role.items() if self._has(role)]
        if self._has("redis"):
            units += [redis.guard_service] * redis.has_guard + [redis.cache.cache_service] * redis.cache.has_cache
        if self._has("alertmanager") and model.alertmanager.has_relay:
            units.append(model.alertmanager.relay)
        if self._has("celery_flower"):
            units += [f"flower{monitored.suffix}.service" for monitored in model.celery_monitor.all]
        if self._has("exporters"):
            units += [exporter.unit["name"] for exporter in model.exporters.here]
            units += [unit["name"] for unit in model.exporters.celery_units if "state" not in unit and self.settings.group("celery_worker")]
        return units + [model.firewall.unit] * (self.settings.text("firewall_state") == "present") + self.application_units

    @derived
    def expected_running(self) -> list[dict[str, str]]:
        """The units that must run, as the module systemd_units takes them."""
        return [{"name": unit, "state": "running"} for unit in self.units or self.application_units]

    def _servers(self) -> dict[str, Any]:
        servers = {"sentinel": self.model.redis_sentinel.server} if self._has("redis_sentinel") else {}
        if self._has("redis"):
            servers["redis"] = self.model.redis.server
            if self.model.redis.cache.has_cache:
                servers["cache"] = self.model.redis.cache.cache_server
        return {kind: as_data(server) | {"port": int(server.port)} for kind, server in servers.items()}

    def _tls_services(self, servers: dict[str, Any]) -> dict[str, str]:
        settings = self.settings
        found = {one["service"].removesuffix(".service"): endpoint(one["address"], one["port"]) for one in servers.values() if one["tls"]}
        if self._has("rabbitmq") and settings.flag("rabbitmq_tls"):
            found["rabbitmq-server"] = endpoint(self.model.rabbitmq.local_address, settings.port("rabbitmq_port"))
        if self._has("monitoring_proxy") and settings.flag("monitoring_proxy_tls"):
            address = local_address(settings.items("monitoring_proxy_bind", default=["*"]))
            found["the proxy"] = endpoint(address, settings.port("monitoring_proxy_port"))
        return found

    def _urls(self) -> dict[str, str]:
        port = self.settings.port
        urls = {name: f"http://127.0.0.1:{port(f'{name}_port')}/{name}" for name in ("prometheus", "alertmanager") if self._has(name)}
        if self.model.alertmanager.relay in self.units:
            urls["relay"] = f"http://127.0.0.1:{port('alertmanager_relay_port')}"
        if self._has("rabbitmq") and "rabbitmq_prometheus" in self.settings.items("rabbitmq_plugins"):
            urls["rabbitmq"] = f"http://127.0.0.1:{port('rabbitmq_metrics_port')}/metrics"
        return urls

    @derived
    def expected(self) -> Expected:
        settings, model, servers = self.settings, self.model, self._servers()
        files = ("ca", "certificate", "key", "client_certificate", "client_key") if self._has("pki") else ()
        environments = [f"{settings.text('celery_app_home')}/current/venv"] if self._has("celery_app") else []
        return Expected(
            host=settings.host,
            units=self.units,
            servers=servers,
            master_name=settings.text("redis_sentinel_master"),
            rabbitmq_node=model.rabbitmq.node if self._has("rabbitmq") else "",
            rabbitmq_nodes=model.rabbitmq.nodes if self._has("rabbitmq") else [],
            pki={name: settings.text(f"pki_{name}_file") for name in files},
            renew_days=settings.number("pki_renew_days"),
            tls_services=self._tls_services(servers),
            urls=self._urls(),
            broker_packages=[prefix for broker in model.packages.brokers for prefix in broker["packages"]],
            apt_lists="/var/lib/apt/celery-platform" if model.site.apt_environment else Expected.apt_lists,
            environments=environments + [f"{model.celery_monitor.home}/venv"] * self._has("celery_monitor"),
        )

    # The timer

    @derived
    def service(self) -> str:
        """The kind of receiver; '' without a valid webhook."""
        return Receiver(self.settings.text("host_checks_webhook")).service

    @property
    def watchdog(self) -> str:
        return "" if self.settings.group("monitoring") else self.settings.text("alertmanager_watchdog_url")

    @derived
    def is_measured(self) -> bool:
        return self._has("exporters")

    @derived
    def monitors(self) -> dict[str, str]:
        """The node exporters of the other hosts that monitor this one. They publish whether Prometheus and Alertmanager work."""
        settings, site = self.settings, self.model.site
        if not (self.is_measured and settings.flag("exporters_tls")):
            return {}
        addresses = zip(settings.group("monitoring"), site.inventory.addresses("monitoring", "exporters_address"), strict=True)
        others = {host: address for host, address in addresses if host != settings.host and host in site.measured_hosts}
        return {host: f"https://{endpoint(address, settings.port('exporters_node_port'))}/metrics" for host, address in others.items()}

    @derived
    def flow(self) -> Flow:
        return Flow(
            "health of monitoring", self.settings.port("exporters_node_port"), self.settings.items("exporters_groups"), ["monitoring"]
        )

    def _watch(self, name: str) -> dict[str, Any]:
        settings, site = self.settings, self.model.site
        inventory, own = site.inventory, site.hosts_by_application[name]
        workers, beats = ([host for host in own if host in settings.group(group)] for group in ("celery_worker", "celery_beat"))

        def reporters(hosts: list[str]) -> list[tuple[str, list[str]]]:
            return [(inventory.machine_of(host), inventory.worker_names({host} & {*workers})) for host in hosts[:REPORTERS]]

        pool = site.application_setting(name, "celery_worker_pool")
        solo = [worker for worker in inventory.workers(workers) if (worker.get("pool") or pool) == "solo"]
        expected = {
            "label": name if len(site.hosts_by_application) > 1 else "",
            "beats": [False] * len(beats),
            "queue_wait": read_threshold(settings, "prometheus_queue_wait", name, "queue"),
            "periodic_grace": read_threshold(settings, "prometheus_periodic_grace", name, "entry"),
            "beat_interval": self.model.prometheus.beat_interval,
            "solo": [queue for worker in solo for queue in queue_list(worker["queues"])],
        }
        # Beat's hosts check the schedule, because without Redis only they can read beat's report.
        subjects = {"tasks": reporters(workers), "queues": reporters(workers), "schedule": reporters(beats)}
        return {"name": name, "file": f"{RUNTIME}.{name}.json", "expected": expected, "reporters": subjects}

    @derived
    def watches(self) -> list[dict[str, Any]]:
        """The applications whose work this machine checks, as the fields of `Watch` in module_utils/health/work.py."""
        settings, site = self.settings, self.model.site
        if settings.group("monitoring") or not settings.text("host_checks_webhook"):
            return []
        found = [self._watch(name) for name, hosts in site.hosts_by_application.items() if {*hosts} & {*site.machine_names}]
        return [as_data(one) for one in found if any(site.machine in dict(machines) for machines in one["reporters"].values())]

    @derived
    def timer_settings(self) -> dict[str, Any]:
        """The fields of `Settings` in module_utils/health/timer.py."""
        settings = self.settings
        return {
            "expected": as_data(self.expected),
            "site": self.model.monitoring_proxy.site,
            "release": settings.fact("distribution_release"),
            "interval": settings.number("host_checks_interval"),
            "webhook": settings.text("host_checks_webhook"),
            "watchdog": self.watchdog,
            "webhook_proxy": self.model.alertmanager.proxy_for(settings.text("host_checks_webhook")),
            "watchdog_proxy": self.model.alertmanager.proxy_for(self.watchdog),
            "monitors": self.monitors,
            "watches": self.watches,
            "ignored": settings.items("host_checks_ignored"),
        }

    @derived
    def program_files(self) -> list[dict[str, Any]]:
        source, package = f"{self.settings.text('__site_collection')}/plugins/module_utils", f"{PROGRAM}/checks"
        files = [{"path": f"{package}/{name}.py", "source": f"{source}/{name}.py"} for name in LIBRARY]
        return [{"path": f"{package}/health", "source": f"{source}/health", "only": True}, *files]
