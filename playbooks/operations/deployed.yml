---
# Operations that reconfigure services begin with this. They would otherwise deploy edits of the inventory as a side effect.
- name: Check all settings
  import_playbook: ../preflight.yml
  vars:
    site_keep_release: true
    __site_reconfigures: true

- name: Check that the inventory has no undeployed changes
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    __recorded: "{{ __settings_record.content | b64decode | from_json }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Read the deployed settings
      ansible.builtin.slurp:
        src: "{{ __site.settings_record }}"
      register: __settings_record
      failed_when: __settings_record.content is not defined and __settings_record.msg is not search('(?i)not found')

    # Released versions wrote no record, and their operations keep working.
    - name: Show that the deployed settings are unknown
      ansible.builtin.debug:
        msg: >-
          {{ inventory_hostname }} has no record of its deployed settings, so this run also applies any edits of the inventory. The next
          `{{ 'deploy' | celery_platform.stack._command }}` creates the record.
      when: __settings_record.content is not defined

    # An interrupted rotation may need an edit, such as the removal of a dead host, and may refuse deploys until it is finished.
    - name: Check that the inventory has no undeployed changes
      celery_platform.stack._operation:
        call: guards.require_deployed
        facts:
          recorded: "{{ __recorded }}"
          current: "{{ lookup('celery_platform.stack.settings_digests', __recorded) }}"
      when:
        - __settings_record.content is defined
        - site_previous_secrets | length == 0
