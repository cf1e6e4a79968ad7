---
- name: Read the existing containers
  containers.podman.podman_container_info:
  register: __lab_all

- name: Remove stale hosts
  ansible.builtin.import_tasks: remove_hosts.yml
  vars:
    __lab_unwanted: "{{ __lab_all.containers | celery_platform.stack.stale_lab_containers(__lab_inventory) }}"
    __lab_reason: never booted, or the inventory no longer exists

- name: Read the remaining containers
  containers.podman.podman_container_info:
  register: __lab_all
