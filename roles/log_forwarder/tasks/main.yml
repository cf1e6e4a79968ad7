---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: log_forwarder}
  tags: [log_forwarder, log_forwarder_preflight, log_forwarder_install]

# In check mode, a new host stops here: these tasks need the package.
- name: Configure and run the log forwarder
  when: not ansible_check_mode or 'rsyslog' not in __probe.missing_packages
  tags: [log_forwarder]
  block:
    - name: Configure the log forwarder
      celery_platform.stack.config_files:
        transaction: log_forwarder
        files:
          - path: "{{ __log_forwarder.config }}"
            template: rsyslog.conf.j2
            validate: /usr/sbin/rsyslogd -N1 -f %s
          - {path: /etc/systemd/system/log-forwarder.service, template: log-forwarder.service.j2}

    - name: Start the log forwarder
      celery_platform.stack.systemd_units:
        transaction: [log_forwarder]
        units: "{{ __log_forwarder.units }}"
