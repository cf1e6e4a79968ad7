---
# playbooks/operations/deployed.yml compares the inventory with this record. A run with tags deploys only some of the settings.
- name: Create the record of the deployed settings
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Create the record of the deployed settings
      celery_platform.stack.config_files:
        files:
          - {path: "{{ __site.settings_record }}", content: "{{ lookup('celery_platform.stack.settings_digests')
              | to_nice_json }}", mode: "0600"}
      # The record configures nothing.
      changed_when: false
      when:
        - not ansible_check_mode
        - ansible_skip_tags | length == 0

    # The role redis does this on its hosts. The role rabbitmq does not have the settings for backups.
    - name: Configure backup monitoring
      ansible.builtin.import_role:
        name: celery_platform.stack.common
        tasks_from: backup_record.yml
      when:
        - "'rabbitmq' in group_names"
        - "'redis' not in group_names"

    - name: Show the plan or the summary at the end of the run
      celery_platform.stack._outcome:
        end: true
        missing: "{{ __missing if ansible_check_mode else {} }}"
      vars:
        # The conditions under which the roles stop early in check mode.
        __missing:
          packages: "{{ __probe.missing_packages | default([]) }}"
          certificate: "{{ 'pki' in site_roles and pki_private_ca | bool
            and not (pki_client_key_file in __probe.paths and __pki.ca_file is file) }}"
          monitors: "{{ 'celery_monitor' in site_roles and not __celery_monitor.deployed }}"
          application: "{{ celery_app_name if __is_new else '' }}"
          commands: "{{ celery_app_deploy_commands if __is_new and inventory_hostname == __celery_app.first_host else [] }}"
        __is_new: "{{ 'celery_app' in site_roles and __site.deploys_application and not (__probe.deployed and __celery_app.deployed) }}"
      tags: [always]
