---
- name: Remove the decrypted backup from the controller
  ansible.builtin.file:
    path: "{{ __restore_decrypted.path }}"
    state: absent
  delegate_to: localhost
  vars: {ansible_become: false}
  run_once: true
  check_mode: false
  changed_when: false
