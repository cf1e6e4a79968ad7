---
- name: Check the host
  celery_platform.stack.probe_roles:
    # With those that came before in this run, which still look at what was found.
    roles: "{{ (__common_probe.roles | default([]) + common_roles) | unique }}"
  become: true
  register: __common_probe
  when: not check_settings_without_hosts | default(false)

- name: Check the settings
  celery_platform.stack.check_settings:
    roles: "{{ common_roles }}"

- name: Create the deploy lock
  celery_platform.stack.deploy_lock:
  become: true
  when: __lock_wanted | default(not check_settings_without_hosts | default(false))
