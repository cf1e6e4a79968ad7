---
# This host has rolled back because of its release. A failure ends the play, so this host first rolls back the others, one at a time.
- name: Restore the previous release on the other hosts
  celery_platform.stack.celery_revision:
    application: "{{ __options.application }}"
    path: "{{ __options.path }}"
    releases: "{{ __options.releases }}"
    links: "{{ __options.links }}"
    overlap: "{{ __options.overlap }}"
    previous: "{{ __options.previous }}"
    rejected: "{{ __celery_app_rejection.rejected }}"
    state: reverted
  vars:
    __options: "{{ hostvars[__celery_app_host].__celery_app_activated.revert }}"
  delegate_to: "{{ __celery_app_host }}"
  loop: "{{ __celery_app.hosts | reject('==', inventory_hostname) | map('extract', hostvars)
    | selectattr('__celery_app_activated.revert', 'defined') | map(attribute='inventory_hostname') }}"
  loop_control:
    loop_var: __celery_app_host
  register: __celery_app_reverted
  # The next task reports each host that has failed.
  ignore_errors: true
  ignore_unreachable: true

- name: Stop the deploy
  ansible.builtin.fail:
    msg: |-
      {{ __celery_app_rejection.msg }}
      {% if __restored %}
      Also rolled back, because this run had switched them: {{ __restored | join(', ') }}.
      {% endif %}
      {% for result in __failed %}
      {{ result.__celery_app_host }} could not be rolled back: {{ result.msg }}
      {% endfor %}
      {% if __earlier %}
      An earlier run had switched these hosts, which keep the release: {{ __earlier | join(', ') }}.
      {% endif %}
      {% if __failed or __earlier %}
      To complete the rollback, run: {{ 'rollback' | celery_platform.stack._command }} --application {{ celery_app_name }}
      {% endif %}
  vars:
    __results: "{{ __celery_app_reverted.results | default([]) }}"
    __restored: "{{ __results | select('changed') | map(attribute='__celery_app_host') }}"
    __failed: "{{ __results | select('failed') + __results | reject('failed') | select('unreachable') }}"
    __earlier: "{{ __celery_app.hosts | reject('==', inventory_hostname) | map('extract', hostvars)
      | selectattr('__celery_app_checked.new_release', 'false') | map(attribute='inventory_hostname') }}"
