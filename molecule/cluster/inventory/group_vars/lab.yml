---
ansible_become_password: "{{ vault_sudo_password }}"
