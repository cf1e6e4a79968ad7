---
requires_ansible: ">=2.19.0"
plugin_routing:
  # The messages of these modules name operations, and a host does not know how the collection was installed.
  modules:
    celery_build: &with_commands
      action_plugin: celery_platform.stack.with_commands
    celery_drain: *with_commands
    celery_revision: *with_commands
    drill_report: *with_commands
    gather_packages: *with_commands
