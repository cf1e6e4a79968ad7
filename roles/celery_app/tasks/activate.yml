---
- name: Start the services with the new revision
  celery_platform.stack.celery_revision:
    application: "{{ celery_app_name }}"
    user: "{{ celery_app_user }}"
    writable_paths: "{{ celery_app_writable_paths }}"
    try_command: "{{ __celery_app_round_trip if 'celery_worker' in group_names else [] }}"
    links: "{{ __celery_app_links }}"
    releases: "{{ celery_app_home }}/releases"
    keep_releases: "{{ celery_app_keep_releases }}"
    rollback: "{{ __celery_app_rollback | default(omit) }}"
    failure_note: "{{ __celery_app_command_results | celery_platform.stack.commands_report('rollback' if __celery_app_rollback is defined
      else 'deploy') or (__celery_app_earlier_commands if __celery_app_ran_commands_earlier else '') }}"
    state: active
  vars:
    # They ran on one host, which may not be this one.
    __celery_app_command_results: "{{ site_app_hosts | map('extract', hostvars) | map(attribute='__celery_app_commands_run', default={})
      | map(attribute='results', default=[]) | flatten if celery_app_deploy_commands or __celery_app_rollback is defined else [] }}"
    __celery_app_ran_commands_earlier: "{{ __celery_app_rollback is not defined and celery_app_deploy_commands | length > 0
      and __celery_app_checked.new_release | default(false) }}"
    __celery_app_earlier_commands: An earlier run executed the deploy commands of this release, and their changes were not reverted.

# A rollback keeps the host's secrets, whatever the vault says.
- name: Create the record of the secrets
  celery_platform.stack._secret_history: {roles: [celery_app], record: true}
  when: __celery_app_rollback is not defined and 'celery_app' not in __common_secrets.unchanged | default([])

# Again, because systemd closes the state directory whenever it starts a process of a revision that shares nothing.
- name: Configure the state directory
  ansible.builtin.import_tasks: share.yml
