---
# Inspects the deployment that the migrate_ variables name, for the `__plain_stage` of plain_celery_info. Leaves the result in `__plain`.
# Without their addresses, the inventory's Redis could not be recognised in a URL.
- name: Read the addresses of the Redis hosts
  celery_platform.stack._facts: {reuse: true}
  register: __site_facts

- name: Read the old broker and result backend
  celery_platform.stack.plain_celery_info:
    broker: "{{ __migration.broker }}"
    results: "{{ __migration.results }}"
    stage: "{{ __plain_stage }}"
    queues: "{{ __migration.application.queues }}"
    old_queues: "{{ migrate_queues }}"
    ignore_queues: "{{ migrate_ignore_queues }}"
    ignore_units: "{{ migrate_ignore_units }}"
    other_workers: "{{ migrate_other_workers }}"
    units: "{{ __migration.units }}"
    target:
      application: "{{ celery_app_name }}"
      module: "{{ celery_app_application | default('') }}"
      variables: "{{ __migration.variables if __plain_stage == 'running' else [] }}"
      has_beat: "{{ __celery_app.hosts | select('in', groups['celery_beat'] | default([])) | length > 0 }}"
      host: "{{ __site.machine }}"
      redis_hosts: "{{ groups['redis'] | default([]) }}"
      broker_url: "{{ site_app_storage.settings.broker_url }}"
      result_backend: "{{ site_app_storage.settings.result_backend }}"
      encryption: "{{ celery_app_settings.encryption | default('off') | string }}"
      redis_addresses: "{{ (__redis_facts | map(attribute='all_ipv4_addresses', default=[])
        + __redis_facts | map(attribute='all_ipv6_addresses', default=[])) | flatten }}"
      redis_is_local: "{{ __site.machine in groups['redis'] | default([]) }}"
      redis_port: "{{ redis_port }}"
      redis_tls: "{{ redis_tls }}"
  vars:
    __redis_facts: "{{ groups['redis'] | default([]) | map('extract', hostvars) | map(attribute='__site_facts.facts', default={}) }}"
  become: true
  when:
    - migrate_broker_url is defined
    - __migration.is_host
  register: __plain
