---
# Ansible runs outside the emulator, and only the role's modules run inside. The machine cannot download anything, so it already has
# the lab's packages and image.
- name: Start a lab host in the virtual machine
  hosts: vm
  gather_facts: false
  vars:
    lab_directory: /var/tmp/lab
    lab_inventory: /var/tmp/lab
    __lab_hosts: [inner]
    __lab_name: celery-lab-vm
  tasks:
    - name: Start the host
      ansible.builtin.include_role:
        name: lab
        tasks_from: "{{ __step }}"
      loop: [detect.yml, start.yml]
      loop_control:
        loop_var: __step
