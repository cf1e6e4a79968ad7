---
# Fails while tasks wait. The surveys are made again on each import.
- name: Read the waiting tasks
  ansible.builtin.import_tasks: ../../tasks/survey_brokers.yml
  vars:
    __stored_surveys: "{{ __uninstall_surveys }}"

- name: Check that no tasks are waiting
  celery_platform.stack._operation:
    name: uninstall
    call: uninstall.guard
    facts: {surveys: "{{ __uninstall_surveys }}", answers: "{{ __stored_answers }}", deployed: "{{ __uninstall.deployed }}"}
  run_once: true
  register: __uninstall_guard_result

- name: Read the dead letters
  ansible.builtin.set_fact:
    __uninstall_letters: "{{ __uninstall_guard_result.dead_letters }}"
