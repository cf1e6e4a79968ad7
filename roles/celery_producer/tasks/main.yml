---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [celery_producer]
  when: __common_packages is not defined or 'celery_producer' not in __probe.roles
  tags: [celery_producer, celery_producer_preflight, "{{ __site_covered | default([]) }}"]

# Tags can skip the preflight.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: [celery_producer]}
  when: "'celery_producer' not in __common_secrets.unchanged | default([])"
  tags: [celery_producer, "{{ __site_covered | default([]) }}"]

# systemd reads what is secret as root, before a service has its user.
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
        # Not a byte more than the secret, as for the services.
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
  celery_platform.stack._secret_history: {roles: [celery_producer], record: true}
  when: "'celery_producer' not in __common_secrets.unchanged | default([])"
  tags: [celery_producer]
