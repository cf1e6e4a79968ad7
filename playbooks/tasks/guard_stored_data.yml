---
# Stops the run if the revisions in `__stored_revisions` (module celery_deployed) would strand data. The brokers are only asked if a
# difference could do so, which lets a deploy repair a broker that is down.
- name: Read the changes that could strand stored data
  ansible.builtin.set_fact:
    __stored_plans: "{{ hostvars | celery_platform.stack.storage_plans(groups, ansible_play_hosts, '__stored_revisions', __stored_data_moves
      | default(false)) }}"
  run_once: true

- name: Check the stored data
  ansible.builtin.include_tasks:
    file: "{{ 'playbooks/tasks/judge_stored_data.yml' | celery_platform.stack.collection_path }}"
    apply:
      tags: [always]
  when: __stored_plans | length > 0
