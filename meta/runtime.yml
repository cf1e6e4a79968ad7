---
requires_ansible: ">=2.19.0"

plugin_routing:
  # Every module that has no action of its own.
  modules:
    _application_directories: &agent {action_plugin: celery_platform.stack._module}
    _build_commands: *agent
    _health: *agent
    _load_certificates: *agent
    _move_tasks: *agent
    _plain_cutover: *agent
    _probes: *agent
    _purged_data: *agent
    _python_archive: *agent
    _rabbitmq_repair: *agent
    _reach: *agent
    _redis_repair: *agent
    _resolve_names: *agent
    _test_alert: *agent
    _uninstall: *agent
    audit_history: *agent
    broker_status: *agent
    celery_deployed: *agent
    celery_drain: *agent
    celery_release: *agent
    celery_releases: *agent
    celery_revision: *agent
    certificate_check: *agent
    compose_conflicts: *agent
    drill_report: *agent
    firewall_table: *agent
    gather_packages: *agent
    outdated_services: *agent
    owned_folder: *agent
    pki_foreign_files: *agent
    plain_celery_info: *agent
    plain_celery_move: *agent
    plain_celery_units: *agent
    probe_host: *agent
    probe_ownership: *agent
    rabbitmq_check: *agent
    rabbitmq_definitions: *agent
    rabbitmq_forget: *agent
    rabbitmq_info: *agent
    rabbitmq_join: *agent
    rabbitmq_rebalance: *agent
    rabbitmq_restart: *agent
    rabbitmq_retire: *agent
    redis_backup_record: *agent
    redis_backup_store: *agent
    redis_dump: *agent
    redis_forget: *agent
    redis_inspect: *agent
    redis_live: *agent
    redis_load: *agent
    redis_prepare: *agent
    redis_restart: *agent
    redis_rollback: *agent
    redis_seed: *agent
    registered_tasks: *agent
    service_status: *agent
    shared_state: *agent
    stored_data: *agent
    systemd_units: *agent
    unit_order: *agent
    unprefixed_tasks: *agent
    upgrade_record: *agent
  # Released paths of shared code. Ansible reads `plugin_routing` when it packs a module for a host, and `import_redirection` for imports on
  # the controller, so a file of module_utils needs both.
  module_utils:
    amqp_client: {redirect: celery_platform.stack.rabbitmq.amqp_client}
    application_removal: {redirect: celery_platform.stack.releases.application_removal}
    application_script: {redirect: celery_platform.stack.releases.application_script}
    apt_packages: {redirect: celery_platform.stack.host.apt_packages}
    audit_log: {redirect: celery_platform.stack.host.audit_log}
    build_errors: {redirect: celery_platform.stack.builds.build_errors}
    build_home: {redirect: celery_platform.stack.builds.build_home}
    build_packages: {redirect: celery_platform.stack.builds.build_packages}
    build_sandbox: {redirect: celery_platform.stack.builds.build_sandbox}
    build_system: {redirect: celery_platform.stack.builds.build_system}
    deployed_revision: {redirect: celery_platform.stack.releases.deployed_revision}
    environment_inputs: {redirect: celery_platform.stack.builds.environment_inputs}
    failed_builds: {redirect: celery_platform.stack.releases.failed_builds}
    host_configuration: {redirect: celery_platform.stack.builds.host_configuration}
    legacy_layout: {redirect: celery_platform.stack.releases.legacy_layout}
    listeners: {redirect: celery_platform.stack.host.listeners}
    lock_file: {redirect: celery_platform.stack.builds.lock_file}
    logins: {redirect: celery_platform.stack.builds.logins}
    ownership: {redirect: celery_platform.stack.host.ownership}
    plain_celery: {redirect: celery_platform.stack.released.plain_celery}
    plain_rabbitmq: {redirect: celery_platform.stack.migration.plain_rabbitmq}
    plain_redis: {redirect: celery_platform.stack.released.plain_redis}
    private_environment: {redirect: celery_platform.stack.host.private_environment}
    rabbitmq_adoption: {redirect: celery_platform.stack.rabbitmq.adoption}
    rabbitmq_cli: {redirect: celery_platform.stack.rabbitmq.cli}
    rabbitmq_host: {redirect: celery_platform.stack.rabbitmq.host}
    rabbitmq_settings: {redirect: celery_platform.stack.rabbitmq.settings}
    rabbitmq_survey: {redirect: celery_platform.stack.rabbitmq.survey}
    redis_acl: {redirect: celery_platform.stack.redis.acl}
    redis_client: {redirect: celery_platform.stack.redis.client}
    redis_contents: {redirect: celery_platform.stack.redis.contents}
    redis_merge: {redirect: celery_platform.stack.redis.merge}
    redis_survey: {redirect: celery_platform.stack.released.redis_survey}
    redis_takeover: {redirect: celery_platform.stack.redis.takeover}
    redis_trial: {redirect: celery_platform.stack.redis.trial}
    release_builder: {redirect: celery_platform.stack.released.release_builder}
    release_history: {redirect: celery_platform.stack.releases.release_history}
    release_pruning: {redirect: celery_platform.stack.releases.release_pruning}
    release_reuse: {redirect: celery_platform.stack.builds.release_reuse}
    replaced_libraries: {redirect: celery_platform.stack.host.replaced_libraries}
    required_python: {redirect: celery_platform.stack.builds.required_python}
    requirements_file: {redirect: celery_platform.stack.builds.requirements_file}
    revisions: {redirect: celery_platform.stack.releases.revisions}
    shared_environment: {redirect: celery_platform.stack.builds.shared_environment}
    storage_rules: {redirect: celery_platform.stack.storage.storage_rules}
    stored_items: {redirect: celery_platform.stack.released.stored_items}
    systemd_units: {redirect: celery_platform.stack.released.systemd_units}
    transactions: {redirect: celery_platform.stack.host.transactions}
    wheels: {redirect: celery_platform.stack.builds.wheels}

import_redirection:
  ansible_collections.celery_platform.stack.plugins.module_utils.amqp_client:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.amqp_client
  ansible_collections.celery_platform.stack.plugins.module_utils.application_removal:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.releases.application_removal
  ansible_collections.celery_platform.stack.plugins.module_utils.application_script:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.releases.application_script
  ansible_collections.celery_platform.stack.plugins.module_utils.application_variables:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.application_variables
  ansible_collections.celery_platform.stack.plugins.module_utils.apt_packages:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.host.apt_packages
  ansible_collections.celery_platform.stack.plugins.module_utils.audit_log:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.host.audit_log
  ansible_collections.celery_platform.stack.plugins.module_utils.build_errors:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_errors
  ansible_collections.celery_platform.stack.plugins.module_utils.build_home:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_home
  ansible_collections.celery_platform.stack.plugins.module_utils.build_packages:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_packages
  ansible_collections.celery_platform.stack.plugins.module_utils.build_sandbox:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_sandbox
  ansible_collections.celery_platform.stack.plugins.module_utils.build_system:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_system
  ansible_collections.celery_platform.stack.plugins.module_utils.deployed_revision:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.releases.deployed_revision
  ansible_collections.celery_platform.stack.plugins.module_utils.environment_inputs:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.environment_inputs
  ansible_collections.celery_platform.stack.plugins.module_utils.failed_builds:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.releases.failed_builds
  ansible_collections.celery_platform.stack.plugins.module_utils.host_configuration:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.host_configuration
  ansible_collections.celery_platform.stack.plugins.module_utils.legacy_layout:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.releases.legacy_layout
  ansible_collections.celery_platform.stack.plugins.module_utils.listeners:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.host.listeners
  ansible_collections.celery_platform.stack.plugins.module_utils.lock_file:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.lock_file
  ansible_collections.celery_platform.stack.plugins.module_utils.logins:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.logins
  ansible_collections.celery_platform.stack.plugins.module_utils.ownership:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.host.ownership
  ansible_collections.celery_platform.stack.plugins.module_utils.plain_celery:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.released.plain_celery
  ansible_collections.celery_platform.stack.plugins.module_utils.plain_rabbitmq:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.migration.plain_rabbitmq
  ansible_collections.celery_platform.stack.plugins.module_utils.plain_redis:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.released.plain_redis
  ansible_collections.celery_platform.stack.plugins.module_utils.private_environment:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.host.private_environment
  ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq_adoption:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.adoption
  ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq_cli:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli
  ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq_host:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.host
  ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq_settings:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.settings
  ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq_survey:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.survey
  ansible_collections.celery_platform.stack.plugins.module_utils.redis_acl:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.redis.acl
  ansible_collections.celery_platform.stack.plugins.module_utils.redis_client:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.redis.client
  ansible_collections.celery_platform.stack.plugins.module_utils.redis_contents:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.redis.contents
  ansible_collections.celery_platform.stack.plugins.module_utils.redis_merge:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.redis.merge
  ansible_collections.celery_platform.stack.plugins.module_utils.redis_survey:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.released.redis_survey
  ansible_collections.celery_platform.stack.plugins.module_utils.redis_takeover:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.redis.takeover
  ansible_collections.celery_platform.stack.plugins.module_utils.redis_trial:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.redis.trial
  ansible_collections.celery_platform.stack.plugins.module_utils.release_builder:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.released.release_builder
  ansible_collections.celery_platform.stack.plugins.module_utils.release_history:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.releases.release_history
  ansible_collections.celery_platform.stack.plugins.module_utils.release_pruning:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.releases.release_pruning
  ansible_collections.celery_platform.stack.plugins.module_utils.release_reuse:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.release_reuse
  ansible_collections.celery_platform.stack.plugins.module_utils.replaced_libraries:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.host.replaced_libraries
  ansible_collections.celery_platform.stack.plugins.module_utils.required_python:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.required_python
  ansible_collections.celery_platform.stack.plugins.module_utils.requirements_file:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.requirements_file
  ansible_collections.celery_platform.stack.plugins.module_utils.revisions:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.releases.revisions
  ansible_collections.celery_platform.stack.plugins.module_utils.shared_environment:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.shared_environment
  ansible_collections.celery_platform.stack.plugins.module_utils.storage_rules:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.storage.storage_rules
  ansible_collections.celery_platform.stack.plugins.module_utils.stored_items:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.released.stored_items
  ansible_collections.celery_platform.stack.plugins.module_utils.systemd_units:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.released.systemd_units
  ansible_collections.celery_platform.stack.plugins.module_utils.transactions:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.host.transactions
  ansible_collections.celery_platform.stack.plugins.module_utils.wheels:
    redirect: ansible_collections.celery_platform.stack.plugins.module_utils.builds.wheels
  ansible_collections.celery_platform.stack.plugins.plugin_utils.callback:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.run.callback
  ansible_collections.celery_platform.stack.plugins.plugin_utils.lock_keeper:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.run.lock_keeper
  ansible_collections.celery_platform.stack.plugins.plugin_utils.run_lock:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.run.run_lock
  ansible_collections.celery_platform.stack.plugins.plugin_utils.run_record:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.run.run_record
  ansible_collections.celery_platform.stack.plugins.plugin_utils.run_state:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.run.run_state
  ansible_collections.celery_platform.stack.plugins.plugin_utils.text_files:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories.text_files
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.on_call:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.released.on_call
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.releases:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.released.releases
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.status:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.released.status
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.addresses:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.values.addresses
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.backups:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.reports.backups
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.certificates:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.values.certificates
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.commands:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.values.commands
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.containers:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.values.containers
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.history:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.reports.history
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.python_targets:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.values.python_targets
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.sizes:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.values.sizes
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.sources:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.values.sources
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.stored_data:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.reports.stored_data
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.unmigrated_tasks:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.reports.unmigrated_tasks
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.upgrade:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.reports.upgrade
  ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.workers:
    redirect: ansible_collections.celery_platform.stack.plugins.plugin_utils.values.workers
