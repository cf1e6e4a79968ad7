---
# Leaves the tasks and dead letters that no deployed worker will read in `__stored_unread` (filter unread_data).
- name: Read the deployed revisions
  celery_platform.stack.celery_deployed:
  become: true
  when: "'celery_alias' not in group_names"
  register: __stored_deployed

- name: Read where tasks may be stored
  ansible.builtin.set_fact:
    __stored_everywhere: "{{ hostvars | celery_platform.stack.unread_surveys(groups, ansible_play_hosts, redis_users
      | map(attribute='name')) }}"
  run_once: true

- name: Read the stored data
  ansible.builtin.import_tasks: survey_brokers.yml
  vars:
    __stored_surveys: "{{ __stored_everywhere }}"

- name: Read which data no worker will read
  ansible.builtin.set_fact:
    __stored_unread: "{{ hostvars | celery_platform.stack.unread_data(groups, ansible_play_hosts, __stored_everywhere, __stored_answers) }}"
  run_once: true
