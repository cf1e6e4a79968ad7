---
# Workers before version 0.4.0 do not read the RabbitMQ queues in which limits hold tasks. In a later release, this does nothing.
- name: Restore the held tasks to their queues
  vars:
    __celery_app_probe: "{{ lookup('ansible.builtin.file', role_path ~ '/../../plugins/module_utils/release_probe.py') }}"
  ansible.builtin.command:
    argv: [celery-exec, --application, "{{ celery_app_name }}", python, -c, "{{ __celery_app_probe }}", requeue]
    expand_argument_vars: false
  register: __celery_app_held
  changed_when: "__celery_app_held.stdout is search('celery-platform.: [1-9]')"
  when:
    - inventory_hostname == site_app_first_host
    - celery_app_broker_url is match('amqp')
