---
- name: Configure Redis
  import_playbook: ../../playbooks/redis.yml

- name: Install the application's wanted revision
  import_playbook: ../../playbooks/prepare.yml

- name: Start the application's services
  import_playbook: ../../playbooks/celery.yml
