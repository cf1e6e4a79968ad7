---
- name: Show the address of the web pages
  ansible.builtin.debug:
    msg: "{{ lookup('ansible.builtin.template', 'address.txt.j2') }}"
