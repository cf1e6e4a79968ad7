---
# The first deploy comes from the installed tarball. The dry run and the idempotence run come from the checkout, so both must run the same
# code.
- name: Configure all services
  import_playbook: "{{ '../../site.yml' if ansible_check_mode or 'molecule-idempotence-notest' in ansible_skip_tags else 'tarball.yml' }}"
