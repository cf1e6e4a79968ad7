---
# Takes the deploy lock for a playbook that can run without the preflight. After the preflight, which has taken it, no host matches.
- name: Create the deploy lock
  hosts: "{{ '~^celery_platform$' if __first is not defined or hostvars[__first].__common_probe is not defined else '!all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tags: [always]
  vars:
    __first: "{{ groups['celery_platform'] | first }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
      become: true
