---
# Sets __site_deployment, and stops the run if a host in the groups belongs to another deployment. Other hosts are not contacted.
- name: Read the groups
  import_playbook: groups.yml

- name: Check the deployment ID
  import_playbook: deployment_id.yml
