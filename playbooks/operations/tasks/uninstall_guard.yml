---
# Fails while tasks wait. The brokers are read again on each import.
- name: Read the waiting tasks
  ansible.builtin.import_tasks: ../../tasks/survey_brokers.yml
  vars:
    __stored_surveys: "{{ __uninstall_surveys }}"

- name: Read the data that the purge would delete
  celery_platform.stack._purged_data:
    redis: "{{ __redis.server if 'redis' in group_names else omit }}"
    redis_unit: "{{ __redis.service }}"
    rabbitmq: "{{ __rabbitmq.node if 'rabbitmq' in group_names else omit }}"
  when: __uninstall.options.purge and inventory_hostname in __machines
  register: __uninstall_purged

- name: Check that no tasks are waiting
  celery_platform.stack._operation:
    name: uninstall
    call: uninstall.guard
    facts:
      surveys: "{{ __uninstall_surveys }}"
      answers: "{{ __stored_answers }}"
      deployed: "{{ __uninstall.deployed }}"
      stopped: "{{ __uninstalled_applications is defined }}"
      purged: "{{ __machines | map('extract', hostvars) | map(attribute='__uninstall_purged.answers', default=[]) | flatten }}"
      applications: "{{ __site.applications | map(attribute='name') }}"
      users: "{{ redis_users | map(attribute='name') }}"
  run_once: true
  register: __uninstall_guard_result

- name: Read the description of the brokers' data
  ansible.builtin.set_fact:
    __uninstall_contents: "{{ __uninstall_guard_result.contents }}"
