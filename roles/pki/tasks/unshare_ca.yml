---
# Other environments may use the CA that is about to be replaced.
- name: Copy a shared CA
  ansible.builtin.copy:
    src: "{{ item.0 }}"
    dest: "{{ item.1 }}/"
    mode: "{{ '0600' if item.0.endswith('.key') else '0644' }}"
    directory_mode: "0700"
    decrypt: false
  loop: "{{ __pki_replacement.files | product([__pki_replacement.copy_to]) }}"
  diff: false
  delegate_to: localhost
  become: false
  run_once: true
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
