---
# Collects the hosts that the other playbooks work on in the group celery_platform: the hosts of the deployment's groups, and the hosts
# that have left them but carry the deployment's ID. The inventory's other hosts are neither validated nor changed.
# With __site_only_recorded_hosts, they are not even contacted, unless the deployment's record lists them as former members.
- name: Check the deployment ID
  import_playbook: stages/identity.yml

- name: Check for hosts that have left their groups
  import_playbook: stages/former_hosts.yml
