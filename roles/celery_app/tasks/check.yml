---
# If this file has already run, include it instead of importing it. A skipped import would overwrite `__celery_app_checked`, which decides
# whether the deploy commands run.

# Build commands need the revision's environment and secrets, so they cannot run when the release is installed.
- name: Run the build commands
  celery_platform.stack._build_commands:
    application: "{{ celery_app_name }}"
    release: "{{ __celery_app.next }}/release"
    user: "{{ celery_app_user }}"
    expected: "{{ celery_app_build_commands | length }}"
  when:
    # A copied release brings its own commands. An image has none, and its host lacks the packages that this module imports.
    - not __celery_app.in_container
    - celery_app_build_commands | length > 0 or (__celery_app_rollback is not defined and __celery_app.joins)
    - __celery_app_rollback is defined or not __celery_app.keeps_release

# Check all hosts before any host switches, so that a revision that fails to start becomes current nowhere.
- name: Check that the application starts with its settings
  celery_platform.stack.celery_revision:
    application: "{{ celery_app_name }}"
    contents: "{{ __celery_app.revision_contents + (__companions | map(attribute='path') if celery_app_companions else []) }}"
    check_command: "{{ ['env', 'CELERY_REVISION=next', 'CELERY_RELOADED=yes'] + __celery_app.cli + ['check']
      + __celery_app.check_options | select }}"
    compare: "{{ inventory_hostname == __celery_app.first_host }}"
    releases: "{{ celery_app_home }}/releases"
    keep_releases: "{{ celery_app_keep_releases }}"
    commit: "{{ __celery_app.commit | default('') }}"
    rollback: "{{ __celery_app_rollback | default(omit) }}"
    deploy_commands: "{{ celery_app_deploy_commands | map('hash', 'sha256') if __celery_app_rollback is not defined else omit }}"
    keep_release: "{{ site_keep_release }}"
    queues: "{{ __celery_app.consumed_queues }}"
    state: checked
  vars:
    __companions: "{{ __celery_app.companions | celery_platform.stack._companion_units(__celery_app.units) }}"
  register: __celery_app_checked
