---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: host_checks}
  tags: [host_checks]

- name: Configure the host's checks
  celery_platform.stack.config_files:
    files: "{{ __host_checks.program_files + __host_checks_files }}"
  vars:
    __host_checks_files:
      - {path: "{{ __host_checks.settings_file }}", content: "{{ __host_checks.timer_settings | to_json }}", mode: "0600", secret: true}
      - {path: "{{ __host_checks.textfile }}", target: /run/celery-platform-checks/metrics.prom, when: "{{ __host_checks.is_measured }}"}
      - {path: /etc/systemd/system/host-checks.service, template: host-checks.service.j2}
      - {path: /etc/systemd/system/host-checks.timer, template: host-checks.timer.j2}
      - {path: "{{ __host_checks.apt_settings }}", template: apt-lists.conf.j2, when: "{{ __packages.brokers | length > 0 }}"}
  register: __host_checks_written
  tags: [host_checks]

- name: Create the account of the checks
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: account.yml
    rolespec_validate: false
    apply:
      tags: [always]
  vars:
    common_account: "{{ __host_checks.account }}"
  when: __host_checks.account not in __site.complete_accounts
  tags: [host_checks]

# Each run reads the files anew, so the timer needs neither a restart nor the fingerprint of systemd_units.
- name: Start the timer of the checks
  ansible.builtin.systemd_service:
    name: host-checks.timer
    state: started
    enabled: true
    daemon_reload: "{{ __host_checks_written is changed }}"
  when:
    # A dry run would not find a new unit.
    - not ansible_check_mode or __host_checks_written.paths['/etc/systemd/system/host-checks.timer'] | default('') != 'created'
    - __host_checks_written is changed or 'host-checks.timer' not in __fresh_probe.running | default([])
  tags: [host_checks]
