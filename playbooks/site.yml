---
# The stages of a deploy, in order, with their roles. docs/explanation/deploys.md describes them.
#
#   preflight.yml              Validates the settings and inspects the hosts
#   stages/servers.yml
#     stages/packages.yml      packages
#     stages/pki.yml           pki
#     stages/firewall.yml      firewall
#     prepare.yml              celery_app, celery_worker and celery_beat write the next revision, but start nothing
#     stages/retire.yml        Removes applications that have left the inventory
#     stages/redis.yml         redis, redis_sentinel
#     stages/rabbitmq.yml      rabbitmq
#   stages/services.yml
#     stages/data.yml          Finds a broker that has lost its data
#     stages/celery.yml        Runs the deploy commands, and switches workers and beat to the new revision, host by host
#     stages/producers.yml     celery_producer
#     stages/flower.yml        celery_monitor, celery_flower, monitoring_proxy
#     stages/monitoring.yml    host_checks, exporters, log_forwarder, alertmanager, prometheus, dashboards
#     stages/cleanup.yml       Removes services that have left the inventory
#     record.yml               Records the deployed settings, and ends the notes for the plan or the summary
- name: Check all settings
  import_playbook: preflight.yml
  vars:
    # In a user's playbook, --tags may select only the user's own plays. The deploy then does nothing.
    __site_preflight_tags: "{{ ['always'] if __site_is_selected else [] }}"

- name: Configure the hosts and the brokers
  import_playbook: stages/servers.yml
  when: &is_selected "'celery_platform_selected' in groups"
  # The other playbooks can also run alone, or long after a preflight. Here they directly follow it, and can rely on its results.
  vars: &after_preflight
    __site_follows_preflight: true
    # A tag for the tasks with which a role repeats the work of preflight.yml and packages.yml. Unlike a condition, it starts no process.
    __site_covered: "{{ [] if ansible_skip_tags or ansible_run_tags | reject('eq', 'all') else ['never'] }}"

- name: Start the services
  import_playbook: stages/services.yml
  when: *is_selected
  vars: *after_preflight
