---
- name: Configure the host with the last release, to test the upgrade
  import_playbook: last_release.yml
  when: lookup('ansible.builtin.env', 'TEST_UPGRADE') == 'yes'
