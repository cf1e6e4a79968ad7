---
- name: Read which hosts belong to the deployment
  import_playbook: stages/identity.yml

- name: Configure RabbitMQ
  import_playbook: stages/rabbitmq.yml
