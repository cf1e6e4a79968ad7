---
# The migrate_ variables (docs/migration.md), in the form that the plain_celery_ modules take.
__plain_broker:
  url: "{{ migrate_broker_url }}"
  password: "{{ migrate_broker_password | default('') }}"
  key_prefix: "{{ migrate_key_prefix | default('') }}"
__plain_results:
  url: "{{ migrate_result_backend | default('', true) }}"
  password: "{{ migrate_result_backend_password | default(__plain_broker.password if migrate_broker_url is match('redis') else '') }}"
  key_prefix: "{{ migrate_result_key_prefix | default('') }}"
__plain_name: "{{ migrate_application | default(site_applications[0].name | default('') if site_applications | length == 1 else '') }}"
__plain_application: "{{ site_applications | selectattr('name', 'eq', __plain_name) | first }}"
# The host that connects to the old servers.
__plain_host: "{{ groups['celery_worker'] | default([]) | select('in', ansible_play_hosts)
  | celery_platform.stack.hosts_of_application(__plain_name, hostvars) | first | default('') }}"
__plain_is_host: "{{ inventory_hostname == __plain_host }}"
