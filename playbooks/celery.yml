---
- name: Read which hosts belong to the deployment
  import_playbook: hosts.yml

- name: Start the application services
  import_playbook: _celery.yml
