---
# Workers before version 0.4.0 do not read the RabbitMQ queues in which limits hold tasks. In a later release, this does nothing.
- name: Restore the held tasks to their queues
  celery_platform.stack._move_tasks:
    application: "{{ celery_app_name }}"
    source: held
  register: __celery_app_held
  # A rollback must also succeed while the broker is down.
  failed_when: false
  when:
    - inventory_hostname == __celery_app.first_host
    - celery_app_broker_url is match('amqp')

- name: Show that held tasks may be delayed
  ansible.builtin.debug:
    msg: >-
      Warning: tasks that a limit holds may be delayed (docs/how-to/limits.md), because they could not be requeued:
      {{ __celery_app_held.msg | to_json }}.
      When RabbitMQ is available, repeat the rollback with --to <release>.
  when: __celery_app_held is not skipped and __celery_app_held.moved is not defined
