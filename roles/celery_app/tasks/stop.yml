---
# A host has failed to switch. plugins/plugin_utils/operations/rollout.py decides what that means for all hosts.
- name: Stop the run
  run_once: true
  any_errors_fatal: true
  block:
    - name: Read which hosts must return to their previous release
      celery_platform.stack._operation:
        call: rollout.plan
        facts: {applications: "{{ __site.service_hosts_by_application }}"}
        by_host: &results
          facts: __site_facts
          packed: __celery_app_pack
          checked: __celery_app_checked
          activated: __celery_app_activated
          finished: __celery_app_finished
      register: __celery_app_plan

    - name: Restore the previous release, host by host
      celery_platform.stack.celery_revision:
        application: "{{ __celery_app_undo.application }}"
        path: "{{ __celery_app_undo.path }}"
        releases: "{{ __celery_app_undo.releases }}"
        keep_releases: "{{ __celery_app_undo.keep_releases }}"
        links: "{{ __celery_app_undo.links }}"
        overlap: "{{ __celery_app_undo.overlap }}"
        try_command: "{{ __celery_app_undo.try_command }}"
        program: "{{ __celery_app_undo.program }}"
        previous: "{{ __celery_app_undo.previous }}"
        rejected: "{{ __celery_app_undo.rejected }}"
        blamed: "{{ __celery_app_undo.blamed }}"
        unjudged: "{{ __celery_app_undo.unjudged or omit }}"
        state: reverted
      delegate_to: "{{ __celery_app_undo.host }}"
      loop: "{{ __celery_app_plan.restore }}"
      loop_control:
        loop_var: __celery_app_undo
        label: "{{ __celery_app_undo.host }}"
        break_when: __celery_app_reverted.kept is defined
      register: __celery_app_reverted
      # The last task reports each host that has failed.
      ignore_errors: true
      ignore_unreachable: true

    - name: Read the outcome
      celery_platform.stack._operation:
        call: rollout.plan
        facts:
          applications: "{{ __site.service_hosts_by_application }}"
          reverted: "{{ __celery_app_reverted.results | default([]) }}"
        by_host: *results
      register: __celery_app_outcome

    - name: Stop the run
      ansible.builtin.fail:
        msg: "{{ __celery_app_outcome.message }}"
