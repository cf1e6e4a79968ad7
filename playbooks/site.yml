---
- name: Check all settings
  import_playbook: preflight.yml

- name: Configure the hosts and the brokers
  import_playbook: _servers.yml
  # The other playbooks can also run alone, or long after a preflight. Here they directly follow it, and can rely on its results.
  vars: &after_preflight
    __site_follows_preflight: true
    # A tag for the tasks with which a role repeats the work of preflight.yml and packages.yml. Unlike a condition, it starts no process.
    __site_covered: "{{ [] if ansible_skip_tags or ansible_run_tags | reject('eq', 'all') else ['never'] }}"

- name: Start the services
  import_playbook: _services.yml
  vars: *after_preflight
