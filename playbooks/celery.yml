---
- name: Read which hosts belong to the deployment
  import_playbook: hosts.yml

# The revision that an earlier run has left on the host may be one that failed its checks. No condition: if this run has
# already imported prepare.yml, skipped tasks would overwrite the results that it registered.
- name: Install the new application revision
  import_playbook: prepare.yml

- name: Check that the brokers have kept their data
  import_playbook: stages/data.yml

- name: Start the application services
  import_playbook: stages/celery.yml
