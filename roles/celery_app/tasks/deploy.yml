---
# In the user's own play, the roles celery_worker and celery_beat do here what playbooks/prepare.yml and celery.yml do in site.yml.
- name: Read which services the host runs
  celery_platform.stack.probe_host:
    paths: ["{{ __celery_app.etc }}/current/units/*"]
  register: __celery_app_units

# A revision holds all services of the host. Another play may deploy the other role, whose services must keep running until then.
- name: Read the groups of the running services
  ansible.builtin.import_role:
    name: celery_platform.stack.common
    tasks_from: join.yml
    rolespec_validate: false
  vars:
    common_roles: "{{ (['celery_worker'] if __celery_app_units.paths | select('search', '-worker@[^/]+$') else [])
      + (['celery_beat'] if __celery_app_units.paths | select('search', '-beat[.][a-z]+$') else []) }}"
    common_optional: true

- name: Install and start the application
  when: __celery_app_deployed_by | default([]) != [ansible_play_name] + __celery_app.service_roles
  any_errors_fatal: true
  block:
    - name: Check the settings and install the packages
      ansible.builtin.include_role:
        name: celery_platform.stack.common
        tasks_from: prepare.yml
      vars:
        common_roles: "{{ ['celery_app'] + __celery_app.service_roles }}"
      when: (['celery_app'] + __celery_app.service_roles) | reject('in', __probe.roles) | length > 0

    - name: Install the application
      ansible.builtin.include_tasks: main.yml

    - name: Configure the workers and beat
      ansible.builtin.include_role:
        name: celery_platform.stack.{{ __celery_app_role }}
        tasks_from: configure.yml
        rolespec_validate: false
      loop: [celery_worker, celery_beat]
      loop_control:
        loop_var: __celery_app_role
      when:
        - __celery_app_role in group_names
        - not ansible_check_mode or __celery_app.deployed

    - name: Check that the application starts
      ansible.builtin.import_tasks: check.yml
      when: not ansible_check_mode or (__celery_app.deployed and __probe.deployed)

    - name: Check that the new revision reads all stored data
      ansible.builtin.import_tasks: ../../../playbooks/tasks/guard_next_revision.yml

    - name: Copy the pauses to a new broker
      ansible.builtin.import_tasks: ../../../playbooks/tasks/copy_pauses.yml

    - name: Run the deploy commands
      ansible.builtin.import_tasks: migrate.yml

    # Ansible runs the tasks of an include for each loop item in sequence, so a failure leaves the later hosts untouched.
    - name: Start the new revision, host by host
      ansible.builtin.include_tasks: activate.yml
      loop: ["{{ inventory_hostname }}"]
      vars:
        __celery_app_finishes_later: true
      when: not ansible_check_mode or __celery_app.deployed

    - name: Wait for busy workers
      ansible.builtin.import_tasks: finish.yml

    - name: Restore tasks after a migration of the hosts' layout
      ansible.builtin.import_tasks: requeue_legacy.yml

    # The rabbitmq role keeps the queue, and reports it, while it has tasks.
    - name: Restore the tasks that version 0.10.0 set aside in RabbitMQ as dead letters
      celery_platform.stack._move_tasks:
        application: "{{ celery_app_name }}"
        source: unleased
      when:
        - celery_broker == 'rabbitmq' and inventory_hostname == __celery_app.first_host
        - groups['rabbitmq'] | default([]) | map('extract', hostvars) | map(attribute='__rabbitmq_compared.left', default=[])
          | flatten | select('search', 'set-aside:tasks') | length > 0

    - name: Create a note that this play has deployed the host
      ansible.builtin.set_fact:
        __celery_app_deployed_by: "{{ [ansible_play_name] + __celery_app.service_roles }}"
