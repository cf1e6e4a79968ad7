---
- name: Check the definitions against the cluster
  rabbitmq_definitions:
    node: "{{ __rabbitmq_node }}"
    mark: "{{ __rabbitmq_mark }}"
    definitions: "{{ site_rabbitmq_definitions }}"
    passwords: "{{ site_rabbitmq_passwords }}"
  become: true
  check_mode: true
  changed_when: false
  diff: false
  register: __rabbitmq_compared

- name: Check that RabbitMQ can follow the definitions
  check_settings:
    roles: [rabbitmq]
    rules:
      - variable: rabbitmq_applications
        that: __rabbitmq_compared.conflicts | length == 0
        found: __rabbitmq_compared.conflicts
        allowed: >-
          queues as they are: RabbitMQ cannot change the type or the arguments of one that exists. Use another name, or
          empty it and delete it (rabbitmqctl delete_queue), and run this again
      - variable: site_takeover
        that: __rabbitmq_compared.clashes | length == 0
        found: __rabbitmq_compared.clashes
        allowed: >-
          names that RabbitMQ does not already use for something else. For a vhost, choose another celery_app_name; for a queue,
          another name in celery_app_queues. For a user, choose another name, or let the site replace its password and permissions:
          rabbitmqctl set_user_tags <user> {{ __rabbitmq_mark }}
