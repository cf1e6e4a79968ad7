---
# After a change of celery_broker: lets all services use the new broker, then brings over what the old one still holds.
# Nothing is lost, and a run that stopped goes on where it was. Producers that are not deployed from here may send to the
# old one until they know the new one: run it again then.
- name: Configure all services to use the new broker
  import_playbook: ../site.yml
  vars:
    site_keep_release: true
    __site_reconfigures: true
    __stored_data_moves: true

- name: Move remaining tasks from the previous broker
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Move remaining tasks from the previous broker
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: move.yml
