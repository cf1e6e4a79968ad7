---
# For images that are built on this machine, and reach packages as it does: common_pip_configuration, common_apt_configuration.
- name: Read the controller's pip and apt configuration
  ansible.builtin.command: "{{ item }}"
  loop:
    - "{{ ansible_playbook_python }} -m pip config list"
    - apt-config dump --format %F=%v%n Acquire::http::Proxy Acquire::https::Proxy
  loop_control:
    label: "{{ item.split()[0] | basename }}"
  # A quiet pip lists nothing.
  environment: {PIP_QUIET: "0", PIP_VERBOSE: "0"}
  register: __common_package_configuration
  changed_when: false
  check_mode: false
  # Not every machine has apt.
  failed_when: false
