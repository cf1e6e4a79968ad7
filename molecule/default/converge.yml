---
# The upgrade comes from the installed tarball. The idempotence run comes from the checkout, so both must run the same code.
- name: Configure all services
  import_playbook: "{{ '../../site.yml' if ansible_check_mode or 'molecule-idempotence-notest' in ansible_skip_tags else 'tarball.yml' }}"
