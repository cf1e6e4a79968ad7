---
# Podman fails if a host exits just as it is killed.
- name: Remove hosts
  containers.podman.podman_container:
    name: "{{ item }}"
    state: absent
    delete_time: "0"
  loop: "{{ __lab_unwanted | map(attribute='Name') }}"
  register: __lab_removed
  until: __lab_removed is succeeded
  retries: 2

- name: Show the removed hosts
  ansible.builtin.debug:
    msg: "Removed {{ __lab_unwanted | map(attribute='Name') | join(', ') }} ({{ __lab_reason }})."
  when: __lab_unwanted | length > 0
