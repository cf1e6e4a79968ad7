---
# The stages of a deploy from the switch to the new revision onwards. site.yml and operations/migrate.yml share them.
- name: Start the application services
  import_playbook: _celery.yml

- name: Configure producer services
  import_playbook: _producers.yml

- name: Configure Flower and the proxy
  import_playbook: _flower.yml

- name: Configure monitoring
  import_playbook: _monitoring.yml

- name: Stop services removed from the inventory
  import_playbook: _cleanup.yml

- name: Create the record of the deployed settings
  import_playbook: record.yml
