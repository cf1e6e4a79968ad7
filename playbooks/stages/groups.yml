---
# Collects the hosts of the deployment's groups in the group celery_platform, and contacts none of them. In this playbook, identity.yml
# and ../hosts.yml, only the first import of a run matches any host.
- name: Read which hosts belong to the deployment
  hosts: "{{ '!all' if 'celery_platform_selected' in groups else 'all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tags: ["{{ __site_preflight_tags | default('always') }}"]
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check that a lab reaches no real host
      celery_platform.stack._check_lab:
      vars: {ansible_connection: local, ansible_become: false}
      run_once: true
      register: __site_lab
      when: groups.lab | default([]) | length > 0 and not check_settings_without_hosts | default(false)

    # Unlike group_by, this includes the hosts that --limit excludes.
    - name: Create the group celery_platform
      ansible.builtin.add_host:
        name: "{{ item }}"
        groups: [celery_platform, celery_platform_selected]
      loop: "{{ __site.assigned_hosts }}"
      # The first host of the play may be unrelated, and its connection plugin may be missing.
      vars: {ansible_connection: local, ansible_become: false}
      changed_when: false
