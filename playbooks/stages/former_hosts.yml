---
# The last step of hosts.yml. preflight.yml imports the steps separately, to check the inventory between them.
- name: Check for hosts that have left their groups
  hosts: "{{ groups | celery_platform.stack._hosts('all:!celery_platform:!_celery_platform_unrelated')
    if '_celery_platform_identified' in groups else '!all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tags: [always]
  vars:
    ansible_become: false
    __is_in_reach: "{{ not __site_lab.hosts | default([]) or 'lab' in group_names }}"
    __is_candidate: "{{ __is_in_reach
      and (__site_only_recorded_hosts is not defined or inventory_hostname in __site_deployment.record.departed) }}"
  tasks:
    # A host that has left its groups may still run services and hold tasks.
    - name: Check other hosts for the deployment ID
      celery_platform.stack._deployment:
        step: inspect
      timeout: 60
      # A missing connection plugin or password for one of these hosts must not stop the run.
      ignore_errors: true
      ignore_unreachable: true
      register: __site_inspected
      when: __is_candidate

    - name: Check whether all hosts have been replaced
      ansible.builtin.include_tasks: ../tasks/guard_replaced_hosts.yml
      vars: {ansible_become: true}
      when: __site_inspected.may_precede | default(false)

    - name: Read which hosts have left their groups
      ansible.builtin.group_by:
        key: "{{ 'celery_platform' if __site_inspected.belongs | default(false) else '_celery_platform_unrelated' }}"
      vars: {ansible_connection: local}
      changed_when: false
      when: __is_candidate
