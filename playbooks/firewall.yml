---
- name: Read which hosts belong to the deployment
  import_playbook: hosts.yml

- name: Configure the firewall
  import_playbook: stages/firewall.yml
