---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: celery_producer}
  tags: [celery_producer, celery_producer_preflight]

- name: Check for revoked secrets
  ansible.builtin.import_tasks: ../../common/tasks/check_secrets.yml
  vars: {__common_role: celery_producer}
  tags: [celery_producer]

# systemd reads the secret files as root, before it switches to a service's user.
- name: Configure producer services
  celery_platform.stack.config_files:
    # Without a restart, nothing shows whether the new files work.
    transaction: "{{ __celery_producer.transaction if celery_producer_units and celery_producer_restart else omit }}"
    files: "{{ __celery_producer_host_files + __celery_producer_drop_ins + __celery_producer.gone }}"
  vars:
    __celery_producer_host_files:
      - path: "{{ __celery_producer.package }}/celery_platform"
        source: "{{ 'runtime/src/celery_platform' | celery_platform.stack.collection_path }}"
        recursive: true
        only: true
      - path: "{{ __celery_producer.etc }}/credentials"
        # Each file holds only the secret, with no trailing newline.
        contents: "{{ __celery_producer.credentials }}"
        mode: "0600"
        directory_mode: "0700"
        only: true
        secret: true
      - {path: "{{ __celery_producer.etc }}/producer.env", template: producer.env.j2}
      - {path: "{{ __celery_producer.etc }}/secret.env", template: secret.env.j2, mode: "0600", secret: true}
      - {path: /usr/local/sbin/celery-producer-exec, template: celery-producer-exec.j2, mode: "0755"}
    __celery_producer_drop_ins: "{{ __celery_producer.drop_ins | map('combine', {'template': 'producer.conf.j2'}) }}"
  tags: [celery_producer]

- name: Restart the services in the user's own play, host by host
  any_errors_fatal: true
  when: not site_in_own_playbook
  tags: [celery_producer]
  block:
    # Ansible runs the tasks of an include for each loop item in sequence, so a failure leaves the later hosts untouched.
    - name: Restart the services of this host
      ansible.builtin.include_tasks: restart.yml
      loop: ["{{ inventory_hostname }}"]

- name: Create the record of the secrets
  ansible.builtin.import_tasks: ../../common/tasks/record_secrets.yml
  vars: {__common_role: celery_producer}
  tags: [celery_producer]
