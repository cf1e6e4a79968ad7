---
# An upgrade comes from the installed tarball. The idempotence run always comes from the checkout, so both must run the same code.
- name: Configure all services
  import_playbook: >-
    {{ 'tarball.yml' if lookup('ansible.builtin.env', 'TEST_UPGRADE') == 'yes'
       and not ansible_check_mode and 'molecule-idempotence-notest' not in ansible_skip_tags else '../../site.yml' }}
