---
- name: Read which hosts belong to the deployment
  import_playbook: hosts.yml

- name: Check for a prepared revision
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  tags: [always]
  tasks:
    - name: Read whether this run has imported prepare.yml
      ansible.builtin.set_fact:
        __site_prepared: "{{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('__celery_app_checked', 'defined')
          | map(attribute='inventory_hostname') | length > 0 }}"
      run_once: true

# The revision that an earlier run has left on the host may be one that failed its checks.
- name: Install the new application revision
  import_playbook: prepare.yml
  when: not __site_prepared

- name: Start the application services
  import_playbook: _celery.yml
