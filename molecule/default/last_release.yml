---
- name: Configure all services with the last release
  hosts: localhost
  connection: local
  gather_facts: false
  tasks:
    - name: Install the released collection and run its site playbook
      ansible.builtin.command:
        argv: ["{{ ansible_playbook_python }}", -m, support.collection, "{{ playbook_dir }}/inventory", --released]
        chdir: "{{ playbook_dir | dirname | dirname }}/tests"
      environment: {CELERY_PLATFORM_AGENT: "yes"}
      vars:
        ansible_become: false
        ansible_python_interpreter: "{{ ansible_playbook_python }}"
      changed_when: true

- name: Create the data that tests/test_after_upgrade.py reads
  hosts: celery_worker
  gather_facts: false
  tasks:
    - name: Stop a worker, so that its tasks stay queued
      ansible.builtin.systemd_service:
        name: celery-orders-worker@batch
        state: stopped

    - name: Run a task, and queue another
      ansible.builtin.command:
        argv:
          - celery-exec
          - python
          - -c
          - |
            from celery_platform import __version__
            from celery_platform.worker import app
            app.send_task("orders.tasks.update_stock", [__version__, 1], task_id="finished-before-upgrade").get(60)
            app.send_task("orders.tasks.batch_report", [__version__, 3], task_id="queued-before-upgrade")
      changed_when: true

    - name: Read the state of Redis
      ansible.builtin.systemd_service:
        name: redis-server
      register: __redis_unit

    - name: Create a file with Redis's process ID
      ansible.builtin.copy:
        content: "{{ __redis_unit.status.MainPID }}"
        dest: /root/redis-before-upgrade.pid
        mode: "0600"
