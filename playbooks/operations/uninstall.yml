---
# Removes the deployment's services and files from its hosts. It refuses while tasks wait, and keeps the data.
#   -e uninstall_sure=yes    required, except in check mode, which shows a preview
#   -e uninstall_purge=yes   also delete the brokers' data, the applications' state and the logs
- name: Read which hosts belong to the deployment
  import_playbook: ../hosts.yml

- name: Remove the deployment
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    __machines: "{{ ansible_play_hosts | reject('in', groups['celery_alias'] | default([])) }}"
    __is_member: "{{ inventory_hostname in __uninstall.members }}"
    __names: "{{ __site.machine_names | map('extract', hostvars) | selectattr('__uninstall_application', 'defined')
      | map(attribute='__uninstall_application') }}"
    __certificates: "{{ [pki_certificate_file, pki_client_certificate_file] }}"
    __keys: "{{ [pki_key_file, pki_client_key_file] }}"
    __everyone: "{{ ansible_play_hosts | map('extract', hostvars) | map(attribute='__uninstall_application', default={}) | select }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Read the application of each host
      ansible.builtin.set_fact:
        __uninstall_application:
          host: "{{ inventory_hostname }}"
          name: "{{ celery_app_name }}"
          home: "{{ celery_app_home }}"
          elsewhere: "{{ 'celery_worker' in group_names and __celery_app.uses_rabbitmq and not groups['rabbitmq'] | default([]) }}"
      when: "'celery_worker' in group_names or 'celery_beat' in group_names"

    - name: Read the deployed revisions
      celery_platform.stack.celery_deployed:
      when: inventory_hostname in __machines
      register: __stored_deployed

    - name: Check the options, and that the run includes all hosts
      celery_platform.stack._operation:
        name: uninstall
        call: uninstall.plan
        facts:
          missing: "{{ groups['celery_platform'] | reject('in', ansible_play_hosts) }}"
          deployment: "{{ __site_deployment.record }}"
          records: "{{ dict(__machines | zip(__machines | map('extract', hostvars) | map(attribute='__site_identity', default={}))) }}"
          deployed: "{{ dict(__machines | zip(__machines | map('extract', hostvars, ['__stored_deployed', 'applications']))) }}"
          applications: "{{ __site.applications }}"
          elsewhere: "{{ __everyone | selectattr('elsewhere') | map(attribute='host') }}"
      run_once: true
      register: __uninstall

    - name: Check that the removal is confirmed
      ansible.builtin.assert:
        that: __uninstall.options.sure or ansible_check_mode
        fail_msg: Nothing was removed. Preview the removal with --check, then confirm it with uninstall_sure (--yes).
        quiet: true
      run_once: true

    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
        details: "{{ 'with data' if __uninstall.options.purge else '' }}"
      tags: [always]

    - name: Read where tasks may be stored
      ansible.builtin.set_fact:
        __uninstall_surveys: "{{ hostvars | celery_platform.stack.unread_surveys(groups, ansible_play_hosts, redis_users
          | map(attribute='name')) + __uninstall.surveys | selectattr('application', 'in', __uninstall.deployed) }}"
      run_once: true

    - name: Check that no tasks are waiting
      ansible.builtin.import_tasks: tasks/uninstall_guard.yml

    - name: Stop and remove the applications
      celery_platform.stack._uninstall:
        part: applications
      when: __is_member
      register: __uninstalled_applications

    # Producers may have sent more while the workers finished.
    - name: Read which brokers can be checked without the applications
      ansible.builtin.set_fact:
        __uninstall_surveys: "{{ __uninstall_surveys | selectattr('local') }}"
      run_once: true

    - name: Check again before the brokers are removed
      ansible.builtin.import_tasks: tasks/uninstall_guard.yml
      when: not ansible_check_mode

    - name: Remove the firewall
      ansible.builtin.include_role:
        name: celery_platform.stack.firewall
        tasks_from: absent.yml
        rolespec_validate: false
      when: __is_member and __uninstalled_applications.firewall

    - name: Read which certificates the private CA did not issue
      celery_platform.stack.pki_foreign_files:
        ca: "{{ pki_ca_file }}"
        certificates: "{{ __certificates }}"
        keys: "{{ __keys }}"
      when: __is_member and pki_private_ca | bool
      register: __foreign

    - name: Remove the other services and files
      celery_platform.stack._uninstall:
        part: rest
        homes: "{{ __names | items2dict('name', 'home') }}"
        certificates: "{{ (__keys + __certificates + [pki_ca_file]) | reject('in', __foreign.paths)
          if __foreign.trusted | default([]) else [] }}"
        purge: "{{ __uninstall.options.purge }}"
      when: __is_member
      register: __uninstalled

    - name: Read the outcome
      celery_platform.stack._operation:
        name: uninstall
        call: uninstall.report
        facts:
          applications: "{{ dict(__machines | zip(__machines | map('extract', hostvars, '__uninstalled_applications'))) }}"
          results: "{{ dict(__machines | zip(__machines | map('extract', hostvars, '__uninstalled'))) }}"
          contents: "{{ __uninstall_contents }}"
          check: "{{ ansible_check_mode }}"
      run_once: true
      register: __uninstall_report

    - name: Show the outcome
      ansible.builtin.debug:
        msg: "{{ __uninstall_report.text }}"
      run_once: true
