---
- name: Check all settings
  import_playbook: preflight.yml

- name: Install system packages
  import_playbook: packages.yml

- name: Create host certificates
  import_playbook: pki.yml

- name: Configure the firewall
  import_playbook: firewall.yml

- name: Install the new application revision
  import_playbook: prepare.yml

- name: Remove retired applications
  import_playbook: retire.yml

- name: Configure Redis
  import_playbook: redis.yml

- name: Configure RabbitMQ
  import_playbook: rabbitmq.yml

- name: Start the application services
  import_playbook: celery.yml

- name: Configure producer services
  import_playbook: producers.yml

- name: Configure Flower and the proxy
  import_playbook: flower.yml

- name: Configure monitoring
  import_playbook: monitoring.yml

- name: Stop services removed from the inventory
  import_playbook: cleanup.yml

- name: Create the record of the deployed settings
  import_playbook: record.yml
