---
# Completes the notes from which a callback prints the plan or the summary.
- name: Read the outcome of the tasks that a dry run has skipped
  vars:
    # The conditions under which the roles stop early in check mode.
    __lacks:
      packages: "{{ __probe.missing_packages | default([]) }}"
      certificate: "{{ 'pki' in site_roles and pki_private_ca | bool
        and not (pki_client_key_file in __probe.paths and __pki.ca_file is file) }}"
      monitors: "{{ 'celery_monitor' in site_roles and not __celery_monitor.deployed }}"
      application: "{{ __celery_app.first_release if __is_new else {} }}"
    __is_new: "{{ 'celery_app' in site_roles and __site.deploys_application and not (__probe.deployed and __celery_app.deployed) }}"
  block:
    - name: Check which services a new host would start
      celery_platform.stack.systemd_units:
        units: "{{ __host_checks.expected_running }}"
      changed_when: false
      register: __site_new_units
      when:
        - ansible_check_mode and ansible_run_tags | list == ['all'] and ansible_skip_tags | length == 0
        - __lacks.values() is any

    - name: Show the plan or the summary at the end of the run
      celery_platform.stack._outcome:
        end: "{{ celery_broker | default('') }}"
        new: "{{ __lacks | combine(__skipped) if ansible_check_mode else {} }}"
        commands: "{{ 'celery_app_deploy_commands' if __is_new and inventory_hostname == __celery_app.first_host else '' }}"
      vars:
        __skipped:
          units: "{{ __site_new_units.done | default({}) }}"
          build_commands: "{{ celery_app_build_commands | length if __is_new else 0 }}"
      register: __site_notes

- name: Check the deployment's health for the summary
  ansible.builtin.include_tasks:
    file: health.yml
    apply:
      tags: [always]
  when: __site_notes.needs_health | default(false)
