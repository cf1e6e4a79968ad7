---
# The migrate_ variables (docs/migration.md), in the form that the plain_celery_ modules take.
__site_plain_broker:
  url: "{{ migrate_broker_url }}"
  password: "{{ migrate_broker_password | default('') }}"
  key_prefix: "{{ migrate_key_prefix | default('') }}"
__site_plain_results:
  url: "{{ migrate_result_backend | default('', true) }}"
  password: "{{ migrate_result_backend_password | default(__site_plain_broker.password if migrate_broker_url is match('redis') else '') }}"
  key_prefix: "{{ migrate_result_key_prefix | default('') }}"
__site_plain_name: "{{ migrate_application | default(site_applications[0].name | default('') if site_applications | length == 1 else '') }}"
__site_plain_application: "{{ site_applications | selectattr('name', 'eq', __site_plain_name) | first }}"
# The host that connects to the old servers.
__site_plain_host: "{{ groups['celery_worker'] | default([]) | select('in', ansible_play_hosts)
  | celery_platform.stack.hosts_of_application(__site_plain_name, hostvars) | first | default('') }}"
__site_plain_is_host: "{{ inventory_hostname == __site_plain_host }}"
