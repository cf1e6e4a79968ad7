---
- name: Read which hosts belong to the deployment
  import_playbook: _identity.yml

- name: Configure RabbitMQ
  import_playbook: _rabbitmq.yml
