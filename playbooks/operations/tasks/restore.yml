---
# Restores the files in `__restore_decrypted`. The report reads any errors from the registered results.
- name: Read what each host restores
  celery_platform.stack._operation:
    name: restore
    call: restore.plan
    facts:
      file: "{{ __redis.restore_file }}"
      decrypted: "{{ __restore_decrypted }}"
      roles: "{{ __redis.roles }}"
      groups: "{{ groups }}"
      applications: "{{ __site.applications }}"
      on_rabbitmq: "{{ __site.rabbitmq_applications }}"
      now: "{{ now().timestamp() }}"
    by_host: {answers: __data_answer}
  run_once: true
  register: __restore

# Only a Redis server or the application can read a part, so check mode needs the temporary copies too.
- name: Copy the decrypted parts to the hosts
  check_mode: false
  when: inventory_hostname in __restore.files
  block:
    - name: Create a directory for the parts
      celery_platform.stack.config_files:
        files:
          - {path: "{{ __restore_directory }}", state: directory, mode: "0700"}
      changed_when: false

    - name: Copy the parts
      ansible.builtin.copy:
        src: "{{ __restore_decrypted.path }}/{{ item }}"
        dest: "{{ __restore_directory }}/{{ item }}"
        owner: root
        group: root
        mode: "0600"
      loop: "{{ __restore.files[inventory_hostname] | default([]) }}"
      diff: false
      changed_when: false

# First, so that restored tasks find the results of their chords.
- name: Restore Redis
  celery_platform.stack.redis_load:
    server: "{{ __redis.server }}"
    path: "{{ __restore_directory }}/redis.rdb"
    selection: "{{ __restore.selection }}"
  register: __restore_loaded
  # The report fails the run, after it has shown which parts were restored.
  failed_when: false
  when: inventory_hostname == __restore.redis

- name: Read which tasks wait in RabbitMQ
  celery_platform.stack._save_rabbitmq:
    node: "{{ __rabbitmq.node }}"
    applications: "{{ __site.applications }}"
  register: __restore_waiting
  when: inventory_hostname == __restore.rabbitmq

- name: Restore the applications
  celery_platform.stack._restore_application:
    application: "{{ __job.application }}"
    path: "{{ __restore_directory }}/{{ __job.application }}.jsonl"
    request: "{{ __job.request | combine({'present': __present}) if 'request' in __job else omit }}"
    pauses: "{{ __job.pauses | default({}) }}"
    runs: "{{ __job.runs | default({}) }}"
  vars:
    __job: "{{ __restore.jobs[inventory_hostname] }}"
    __present: "{{ hostvars[__restore.rabbitmq].__restore_waiting.ids[__job.application] if __restore.rabbitmq else [] }}"
  register: __restore_application
  # The report fails the run, after it has shown which parts were restored.
  failed_when: false
  when:
    - inventory_hostname in __restore.jobs
    - not __restore.redis or 'added' in hostvars[__restore.redis].__restore_loaded | default({})
