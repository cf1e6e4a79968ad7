---
# Shows each host's settings and model with their sources, and without secrets. It contacts no host.
#   -e 'config_pattern=redis_*'
#   -e config_format=json
- name: Read the groups
  import_playbook: ../stages/groups.yml

- name: Show the settings
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options
      celery_platform.stack._operation:
        name: config
      run_once: true
      register: __config_request

    - name: Read the settings
      celery_platform.stack._config:
        roles: "{{ site_roles }}"
        pattern: "{{ __config_request.options.pattern }}"
        only_set: "{{ __config_request.options.only_set }}"
      register: __config

    - name: Read the settings of all hosts
      celery_platform.stack._operation:
        name: config
        call: config.report
        facts: {hosts: "{{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, ['__config', 'settings']))) }}"}
      run_once: true
      register: __config_report

    - name: Show the settings
      ansible.builtin.debug:
        msg: "{{ __config_report.output }}"
      run_once: true
