---
# The last step of stages/identity.yml. preflight.yml imports the steps separately, to check the inventory between them.
- name: Check the deployment ID
  # Not celery_platform, because --limit may select only a host that has left its groups.
  hosts: "{{ '!all' if '_celery_platform_identified' in groups or check_settings_without_hosts | default(false) else 'all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tags: ["{{ __site_preflight_tags | default('always') }}"]
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Read the deployment ID
      celery_platform.stack._deployment:
        step: read
      become: true
      register: __site_identity
      when: "'celery_platform' in group_names"

    # For a run that is limited to new hosts. The loop is sequential, so it asks only a few hosts.
    - name: Read the deployment ID from hosts that --limit excludes
      celery_platform.stack._deployment:
        step: read
      become: true
      vars:
        __excluded: "{{ __site.assigned_hosts | reject('in', ansible_play_hosts_all) }}"
        __records: "{{ ansible_play_hosts | map('extract', hostvars) | map(attribute='__site_identity.record', default={}) | select }}"
      loop: "{{ __excluded[:3] if __excluded and not __records else [] }}"
      delegate_to: "{{ item }}"
      run_once: true
      register: __site_excluded

    - name: Check that the hosts belong to this deployment
      celery_platform.stack._deployment:
        step: identify
      vars: {ansible_connection: local, ansible_become: false}
      run_once: true
      register: __site_deployment

    - name: Create the group that marks this check as done
      ansible.builtin.add_host:
        name: "{{ __site.assigned_hosts | first }}"
        groups: [_celery_platform_identified]
      vars: {ansible_connection: local, ansible_become: false}
      changed_when: false
      when: __site.assigned_hosts | length > 0
