---
# The stages of a deploy from the switch to the new revision onwards. site.yml and operations/migrate.yml share them.
- name: Check that the brokers have kept their data
  import_playbook: data.yml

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
  import_playbook: ../record.yml
