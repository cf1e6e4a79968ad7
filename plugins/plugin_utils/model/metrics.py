"""The exporters, Prometheus, Alertmanager, and the forwarding of logs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ...module_utils.formats.receivers import Receiver, proxy_url
from ..application.workers import queues_by_time_limit
from ..syntax.addresses import endpoint, exporter_passwords, in_url
from . import integrations
from .accounts import Login, of_purpose
from .application.runtime import time_limit
from .inputs import Port, as_number, unique
from .monitors import Monitored
from .network import Flow, Target
from .section import Section, derived
from .services import BEAT_INTERVALS
from .topology import longest_beat_interval

Entry = dict[str, Any]
UNITS = "/etc/systemd/system"
LOOPBACK = "127.0.0.1"


@dataclass(frozen=True)
class Exporter:
    """An exporter of hosts or of Redis."""

    #: Whether this host runs the exporter.
    here: bool
    packages: list[str]
    #: The path of the exporter's unit file, or of the drop-in for a packaged unit.
    file: str
    #: Entries for the probe `probe_ownership`.
    claims: list[Entry]
    #: An entry for the module systemd_units.
    unit: Entry
    target: Target
    flow: Flow | None = None


@dataclass(frozen=True)
class Exporters(Section):
    """The role exporters."""

    web_config = "/etc/prometheus/celery-platform-web.yml"
    blackbox_config = "/etc/prometheus/celery-platform-blackbox.yml"
    passwords = "/etc/prometheus/credentials/redis.json"

    @derived
    def collects(self) -> bool:
        return self.settings.in_group("monitoring")

    @derived
    def has_redis(self) -> bool:
        return self.settings.in_group("redis")

    @derived
    def has_sentinel(self) -> bool:
        return self.settings.in_group("redis_sentinel")

    @derived
    def cache_hosts(self) -> list[str]:
        return self.model.redis.cache.cache_hosts

    @derived
    def listen_address(self) -> str:
        """The address that the exporters listen on. An exporter accepts only one, but Prometheus tries all addresses of a name."""
        return self.model.dns.listen_addresses([self.settings.text("exporters_bind")])[0]

    @derived
    def known(self) -> list[Exporter]:
        """All exporters except the Celery exporter, which runs once per application."""
        settings, redis = self.settings, ["prometheus-redis-exporter"]
        credentials = [self.passwords, settings.text("pki_ca_file")]
        node = self._exporter("node", True, ["prometheus-node-exporter", "dbus"], [])
        of_redis = self._exporter("redis", self.has_redis, redis, credentials)
        # The cache has its own job, because it may be full and has no replicas.
        cache = self._exporter("redis_cache", settings.host in self.cache_hosts, redis, credentials)
        sentinel = self._exporter("sentinel", self.has_sentinel, redis, credentials)
        # The Sentinel exporter's package also installs the unit of the Redis exporter, so that unit is claimed too.
        sentinel["claims"].insert(0, {"service": "prometheus-redis-exporter.service"})
        blackbox = self._exporter("blackbox", self.collects, ["prometheus-blackbox-exporter"], [self.blackbox_config], is_local=True)
        return [
            Exporter(**node, **self._published("node", "hosts", self.model.site.measured_hosts, settings.items("exporters_groups"))),
            Exporter(**of_redis, **self._published("redis", "Redis", settings.group("redis"), ["redis"])),
            Exporter(**cache, **self._published("redis_cache", "the cache", self.cache_hosts, self.cache_hosts)),
            Exporter(**sentinel, **self._published("sentinel", "Sentinel", settings.group("redis_sentinel"), ["redis_sentinel"])),
            Exporter(**blackbox, target=Target("blackbox", settings.port("exporters_blackbox_port"), [settings.host])),
        ]

    def _exporter(self, job: str, here: bool, packages: list[str], files: list[str], is_local: bool = False) -> Entry:
        """Return the fields that describe an exporter on its host. A packaged unit gets a drop-in."""
        name, variable = f"prometheus-{job.replace('_', '-')}-exporter", f"exporters_{job}_port"
        unit, port = f"{name}.service", self.settings.port(variable)
        bind = LOOPBACK if is_local else self.listen_address
        is_packaged = name in packages
        return {
            "here": here,
            "packages": packages,
            "file": f"{UNITS}/{unit}.d/celery-platform.conf" if is_packaged else f"{UNITS}/{unit}",
            "claims": [
                {"service": unit, "takeover": "exporters", "packages": [name]} if is_packaged else {"unit": unit},
                {"port": port, "variable": variable, "binds": [bind], "holders": [unit]},
            ],
            "unit": {
                "name": unit,
                **({"files": files} if files else {}),
                "ready": {**({} if is_local else {"host": bind}), "port": port, "http": True},
            },
        }

    def _published(self, job: str, subject: str, hosts: list[str], to: list[str]) -> Entry:
        """Return the fields that let Prometheus scrape an exporter from another host."""
        port = self.settings.port(f"exporters_{job}_port")
        return {
            "target": Target(job, port, hosts, self.settings.flag("exporters_tls"), "exporters_address"),
            "flow": Flow(f"metrics of {subject}", port, ["monitoring"], to),
        }

    @derived
    def here(self) -> list[Exporter]:
        return [exporter for exporter in self.known if exporter.here]

    @derived
    def files(self) -> dict[str, Entry]:
        """The `path` and `when` of each exporter's unit file, by job. The task adds the template."""
        return {exporter.target.job: {"path": exporter.file, "when": exporter.here} for exporter in self.known}

    @derived
    def packages(self) -> list[str]:
        return unique(package for exporter in self.here for package in exporter.packages)

    @derived
    def ports(self) -> list[Port]:
        return [*(exporter.target.port for exporter in self.here), *map(self._celery_port, self._monitored())]

    @derived
    def claims(self) -> list[Entry]:
        claims = [claim for exporter in self.here for claim in exporter.claims]
        claims.append({"path": self.passwords.rpartition("/")[0], "proof": [self.passwords, self.model.alertmanager.webhook_file]})
        for monitored in self._monitored():
            port = {"port": self._celery_port(monitored), "variable": "exporters_celery_port"}
            claims += [{"unit": self._celery_unit(monitored)}, {**port, "binds": [LOOPBACK], "holders": ["prometheus-celery-exporter*"]}]
        return claims

    @derived
    def targets(self) -> list[Target]:
        hosts = [self.settings.host] if self.settings.group("celery_worker") else []
        names = [application.name for application in self.model.celery_monitor.applications]
        celery = Target("celery", self.settings.port("exporters_celery_port"), hosts, applications=names)
        return [*(exporter.target for exporter in self.known), celery]

    @derived
    def flows(self) -> list[Flow]:
        proxy = Flow("certificate of the proxy", self.settings.port("monitoring_proxy_port"), ["monitoring"], ["celery_flower"])
        return [*(exporter.flow for exporter in self.known if exporter.flow and exporter.target.hosts), proxy, self.model.host_checks.flow]

    # Redis

    @derived
    def redis_user(self) -> Login:
        return next(iter(of_purpose(self.model.redis.users, "exporter")), {})

    def _redis_url(self, port: str) -> str:
        """Return a URL with the address that the certificate holds; without TLS, with an address that Redis always listens on."""
        tls = self.settings.flag("redis_tls")
        address = self.settings.text("redis_address") if tls else self.model.redis.local_address
        return f"{'rediss' if tls else 'redis'}://{endpoint(address, self.settings.port(port))}"

    @derived
    def redis_target(self) -> str:
        return self._redis_url("redis_port")

    @derived
    def redis_cache_target(self) -> str:
        return self._redis_url("redis_cache_port")

    @derived
    def sentinel_target(self) -> str:
        return self._redis_url("redis_sentinel_port")

    @derived
    def redis_passwords(self) -> dict[str, str]:
        return exporter_passwords([self.redis_target, self.redis_cache_target, self.sentinel_target], self.redis_user)

    # Celery

    def _monitored(self) -> list[Monitored]:
        return self.model.celery_monitor.all if self.collects else []

    def _celery_port(self, monitored: Monitored) -> int:
        return self.settings.number("exporters_celery_port") + monitored.number

    def _celery_unit(self, monitored: Monitored) -> str:
        return f"prometheus-celery-exporter{monitored.suffix}.service"

    @derived
    def celery_port(self) -> int:
        return self._celery_port(self.model.celery_monitor.selected)

    @derived
    def celery_unit(self) -> str:
        return self._celery_unit(self.model.celery_monitor.selected)

    @derived
    def celery_files(self) -> list[Entry]:
        return [{"path": f"{UNITS}/{self._celery_unit(monitored)}", "application": monitored.name} for monitored in self._monitored()]

    @derived
    def celery_units(self) -> list[Entry]:
        units = [
            {"name": self._celery_unit(one), "files": one.startup_files, "ready": {"port": self._celery_port(one), "http": True}}
            for one in self._monitored()
        ]
        return [*units, {"name": "prometheus-celery-exporter*.service", "state": "absent"}]


@dataclass(frozen=True)
class Prometheus(Section):
    """The role prometheus. Its targets come from the inventory, so they include hosts that are down."""

    config = "/etc/prometheus/celery-platform.yml"

    @derived
    def taken_over(self) -> bool:
        return self.model.site.has_taken_over("prometheus.service")

    @derived
    def data(self) -> str:
        """The data directory. A takeover uses a new directory, so that the retention settings do not delete the host's earlier metrics."""
        return f"/var/lib/prometheus/{'celery-platform' if self.taken_over else 'metrics2'}"

    @derived
    def interval(self) -> int:
        """Seconds between scrapes. The Celery exporter takes 4 seconds to find that a broker does not answer."""
        return max(self.settings.number("prometheus_scrape_interval") // self.settings.number("site_pace"), 5)

    @derived
    def proxy_url(self) -> str:
        """The URL of the monitoring proxy. Without TLS, the proxy listens only on localhost."""
        settings = self.settings
        address = in_url(settings.text("ansible_host", default=settings.host))
        port = "" if settings.number("monitoring_proxy_port") in (80, 443) else f":{settings.port('monitoring_proxy_port')}"
        return (f"https://{address}" if settings.flag("monitoring_proxy_tls") else "http://localhost") + port

    @derived
    def proxies(self) -> list[str]:
        return self.model.site.inventory.members(("monitoring", "celery_flower")) if self.settings.flag("monitoring_proxy_tls") else []

    @derived
    def worker_hosts(self) -> list[str]:
        return unique(map(self.model.site.inventory.machine_of, sorted(self.settings.group("celery_worker"))))

    @derived
    def beat_hosts(self) -> list[str]:
        return sorted(self.settings.group("celery_beat"))

    @derived
    def vhosts(self) -> list[str]:
        """The applications' vhosts in the deployment's RabbitMQ."""
        return [application.name for application in self.model.celery_monitor.applications]

    @derived
    def beat_applications(self) -> list[str]:
        return unique(self.settings.value("celery_app_name", host=host, default="") for host in self.beat_hosts)

    @derived
    def beat_interval(self) -> int:
        """The longest sleep of any beat in seconds, according to the variables of the hosts with beat."""
        settings, names = self.settings, ("celery_beat_max_interval", "celery_beat_scheduler")
        beats = [{name: settings.of_host(host, name) for name in names if settings.inputs.is_set(name, host)} for host in self.beat_hosts]
        return longest_beat_interval(beats, settings.text("celery_beat_scheduler"), BEAT_INTERVALS, self.model.celery_beat.interval)

    @derived
    def time_limits(self) -> dict[int, list[str]]:
        """Maps each maximum task duration in seconds to the queues that have it."""
        soft, hard = map(self.model.celery_monitor.setting_by_application, ("celery_app_soft_time_limit", "celery_app_time_limit"))
        workers = [dict(worker) for worker in self.model.site.inventory.workers(sorted(self.settings.group("celery_worker")))]
        default = max(as_number(time_limit(soft[name], hard[name])) for name in hard)
        return queues_by_time_limit(workers, default, self.settings.value("prometheus_longest_task"))


@dataclass(frozen=True)
class Alertmanager(Section):
    """The role alertmanager."""

    config = "/etc/prometheus/celery-platform-alertmanager.yml"
    webhook_file = "/etc/prometheus/credentials/alertmanager-webhook"
    proxy_file = "/etc/prometheus/credentials/alertmanager-proxy"
    relay = "prometheus-alert-relay.service"
    relay_program = "/usr/local/lib/celery-platform-alert-relay"
    PAGERS = ("opsgenie_configs", "pagerduty_configs", "pushover_configs", "victorops_configs")

    @derived
    def service(self) -> str:
        """The kind of receiver; '' without a valid webhook."""
        return Receiver(self.settings.text("alertmanager_webhook")).service

    def _http_config(self) -> Entry:
        found = self.settings.mapping("alertmanager_global").get("http_config")
        return dict(found) if isinstance(found, Mapping) else {}

    @derived
    def proxy(self) -> str:
        """The HTTP proxy of all senders; '' if there is none, or if it is invalid."""
        return proxy_url(self.settings.text("alertmanager_proxy") or str(self._http_config().get("proxy_url") or ""))

    def proxy_for(self, url: str) -> str:
        """Return the proxy for a receiver's URL, or '' to connect directly."""
        is_http = Receiver(url).service not in ("", "email")
        return self.proxy if is_http and not integrations.bypasses_proxy(url, str(self._http_config().get("no_proxy") or "")) else ""

    @derived
    def relay_proxy(self) -> str:
        return self.proxy_for(self.settings.text("alertmanager_webhook")) if self.has_relay else ""

    @derived
    def private_http_options(self) -> list[str]:
        """The keys of the global `http_config` that only Alertmanager supports, such as a CA or a SOCKS proxy."""
        shared = ("proxy_url", "no_proxy") if self.proxy else ()
        return [name for name, value in self._http_config().items() if value and name not in (*shared, "follow_redirects", "enable_http2")]

    @derived
    def has_relay(self) -> bool:
        """Whether the relay is used.

        Alertmanager does not retry after Slack's 429, so it posts directly only if the relay lacks a configured HTTP option.
        """
        return bool(self.service) and not (self.service == "slack" and self.private_http_options)

    @derived
    def global_settings(self) -> Entry:
        """`alertmanager_global` with the proxy, and with the default port of the SMTP server."""
        found = self.settings.mapping("alertmanager_global")
        if self.settings.flag("alertmanager_proxy"):
            found["http_config"] = self._http_config() | {"proxy_url": self.proxy}
        if found.get("smtp_smarthost"):
            found["smtp_smarthost"] = integrations.with_smtp_port(found["smtp_smarthost"])
        return found

    @derived
    def receivers(self) -> dict[str, list[Entry]]:
        """`alertmanager_receivers` in the form that Alertmanager and the services require."""
        given = self.settings.mapping("alertmanager_receivers")
        return {kind: [integrations.normalized(kind, one, self.global_settings) for one in configs] for kind, configs in given.items()}

    @derived
    def invalid_levels(self) -> list[str]:
        """The severities and priorities in `alertmanager_receivers` that their pagers would reject."""
        given = self.settings.mapping("alertmanager_receivers")
        return [level for kind in given if kind in integrations.LEVELS for level in integrations.invalid_levels(kind, given[kind])]

    @derived
    def ticket_receivers(self) -> list[str]:
        """The keys of `alertmanager_receivers` that do not page anyone. A pager that maps the severity sets the urgency itself."""
        return [
            kind
            for kind, configs in self.settings.mapping("alertmanager_receivers").items()
            if kind not in self.PAGERS or all(".severity" in str(one.get("severity") or one.get("priority")) for one in configs)
        ]

    @derived
    def broker_alerts(self) -> list[tuple[str, str]]:
        """Each application with the alert that means that its broker is down."""
        brokers = self.model.celery_monitor.setting_by_application("celery_broker")
        return [(name, "RabbitmqMajorityDown" if broker == "rabbitmq" else "RedisWithoutMaster") for name, broker in brokers.items()]


@dataclass(frozen=True)
class LogForwarder(Section):
    """The role log_forwarder."""

    config = "/etc/log-forwarder/rsyslog.conf"

    @derived
    def units(self) -> list[Entry]:
        """The units to manage.

        The package's own service would copy the whole journal to /var/log, so it is stopped if this role installed the package.
        """
        client = ("pki_client_certificate_file", "pki_client_key_file") if self.settings.flag("log_forwarder_client_certificate") else ()
        files = [self.config, *map(self.settings.text, ("log_forwarder_ca_file", *client))]
        return [{"name": "log-forwarder.service", "files": files}, {"name": "rsyslog.service", "state": "stopped"}]

    @derived
    def services(self) -> str:
        """A POSIX regular expression for the units whose logs are forwarded."""
        patterns = (name.replace(".", "[.]").replace("*", ".*") for name in self.settings.items("log_forwarder_services"))
        return f"^({'|'.join(patterns)})[.]service$"
