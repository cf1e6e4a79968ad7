---
- name: Check all settings
  import_playbook: playbooks/preflight.yml

- name: Install system packages
  import_playbook: playbooks/packages.yml

- name: Create host certificates
  import_playbook: playbooks/pki.yml

- name: Configure the firewall
  import_playbook: playbooks/firewall.yml

- name: Install the new application revision
  import_playbook: playbooks/prepare.yml

- name: Remove retired applications
  import_playbook: playbooks/retire.yml

- name: Configure Redis
  import_playbook: playbooks/redis.yml

- name: Configure RabbitMQ
  import_playbook: playbooks/rabbitmq.yml

- name: Start the application services
  import_playbook: playbooks/celery.yml

- name: Configure producer services
  import_playbook: playbooks/producers.yml

- name: Configure Flower and the proxy
  import_playbook: playbooks/flower.yml

- name: Configure monitoring
  import_playbook: playbooks/monitoring.yml

- name: Stop services removed from the inventory
  import_playbook: playbooks/cleanup.yml

- name: Create the record of the deployed settings
  import_playbook: playbooks/record.yml
