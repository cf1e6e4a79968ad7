"""The table of all filters. Each function lives with its subject. A public filter has a page in plugins/filter."""

from __future__ import annotations

from collections.abc import Callable

from . import commands
from .application import commands as application_commands
from .application import companions, sources, workers
from .controller import project_files
from .inventories import firewall_flows, hostvars, lab_containers, local_state, play_hosts, topology
from .model import certificates, redis_acl
from .monitoring import alert_thresholds, runbooks
from .operations import backup_reports, stored_data
from .syntax import addresses, containers, entries, escape, sizes
from .variables import setting_problems
from .variables.queues import queue_list

FILTERS: dict[str, Callable[..., object]] = {
    # The syntax of other programs
    "endpoint": addresses.endpoint,
    "endpoints": addresses.endpoints,
    "erlang_address": addresses.erlang_address,
    "in_url": addresses.in_url,
    "local_address": addresses.local_address,
    "_url_variables": addresses.url_variables,
    "compose_limits": containers.compose_limits,
    "compose_yaml": containers.compose_yaml,
    "portable_pip_options": containers.portable_pip_options,
    "shell_exports": containers.shell_exports,
    "_with_group_ids": containers.with_group_ids,
    "entries": entries.entries,
    "environment_file": escape.environment_file,
    "erlang_string": escape.erlang_string,
    "nginx_quote": escape.nginx_quote,
    "rabbitmq_conf_value": escape.rabbitmq_conf_value,
    "redis_acl_word": escape.redis_acl_word,
    "redis_quote": escape.redis_quote,
    "ssh_config_quote": escape.ssh_config_quote,
    "systemd_exec_arg": escape.systemd_exec_arg,
    "systemd_value": escape.systemd_value,
    "yaml_quote": escape.yaml_quote,
    "native_size": sizes.native_size,
    "redis_acl_rule": redis_acl.filled,
    # Applications
    "commands_report": application_commands.commands_report,
    "invalid_commands": application_commands.invalid_commands,
    "_companion_problems": companions.companion_problems,
    "_companion_units": companions.companion_units,
    "_config_file_problems": companions.config_file_problems,
    "_config_variables": companions.config_variables,
    "application_source": sources.application_source,
    "_packaged_source": sources.packaged_source,
    "invalid_unit_names": workers.invalid_unit_names,
    "pool_options": workers.pool_options,
    "release_search_path": workers.release_search_path,
    "worker_options": workers.worker_options,
    "workers_that_cannot_grow": workers.workers_that_cannot_grow,
    "queue_list": queue_list,
    # Inventories and labs
    "setting_of": hostvars.variable_of,
    "_hosts": play_hosts.hosts_of,
    "_switch_order": play_hosts.switch_order,
    "_batch_sizes": play_hosts.batch_sizes,
    "applications": topology.applications,
    "assigned_hosts": topology.assigned_hosts,
    "machines": topology.machines,
    "names_of_machine": topology.names_of_machine,
    "worker_names": topology.worker_names,
    "lab_containers": lab_containers.lab_containers,
    "lab_id": lab_containers.lab_id,
    "stale_lab_containers": lab_containers.stale_lab_containers,
    "_compose_directory": local_state.compose_directory,
    "_lab_location": local_state.lab_location,
    # Certificates and the firewall
    "certificate_differences": certificates.certificate_differences,
    "certificates_are_due": certificates.certificates_are_due,
    "admits": firewall_flows.admits,
    "lost_ports": firewall_flows.lost_ports,
    "resolved_egress": firewall_flows.resolved_egress,
    "resolved_flows": firewall_flows.resolved_flows,
    # Monitoring
    "invalid_thresholds": alert_thresholds.invalid_thresholds,
    "threshold_selectors": alert_thresholds.threshold_selectors,
    "runbook_pages": runbooks.runbook_pages,
    # Stored data and backups
    "backup_key_ids": stored_data.backup_key_ids,
    "_changes_broker": stored_data.changes_broker,
    "encryption_key_ids": stored_data.encryption_key_ids,
    "storage_plans": stored_data.storage_plans,
    "stranded_data": stored_data.stranded_data,
    "unread_data": stored_data.unread_data,
    "unread_surveys": stored_data.unread_surveys,
    "backup_time": backup_reports.backup_time,
    # Messages and the controller's files
    "_command": commands.command,
    "grouped_problems": setting_problems.grouped_problems,
    "collection_path": project_files.collection_path,
    "output_path": project_files.output_path,
    "_private_paths": project_files.private_paths,
    "project_path": project_files.project_path,
}
