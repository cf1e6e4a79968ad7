---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: alertmanager}
  tags: [alertmanager, alertmanager_preflight, alertmanager_install]

# In check mode, a new host stops here: these tasks need the package's user and folders.
- name: Configure and run Alertmanager
  when: not ansible_check_mode or 'prometheus-alertmanager' not in __probe.missing_packages
  tags: [alertmanager, alertmanager_configure]
  block:
    - name: Configure Alertmanager
      celery_platform.stack.config_files:
        transaction: alertmanager
        files:
          - {path: "{{ __alertmanager.webhook_file | dirname }}", state: directory, mode: "0700"}
          - {path: "{{ __alertmanager.webhook_file }}", content: "{{ alertmanager_webhook }}", mode: "0600", secret: true}
          - path: "{{ __alertmanager.proxy_file }}"
            content: "{{ __alertmanager.relay_proxy }}"
            mode: "0600"
            secret: true
          # This file holds the URL of the dead man's switch, which Alertmanager 0.25 (Debian 12) cannot read from another file.
          - path: "{{ __alertmanager.config }}"
            template: alertmanager.yml.j2
            delimiters: angle
            group: prometheus
            mode: "0640"
            validate: /usr/bin/amtool check-config %s
            secret: true
          - path: /etc/systemd/system/prometheus-alertmanager.service.d/celery-platform.conf
            template: override.conf.j2
          - {path: "{{ __alertmanager.relay_program }}", source: relay, when: "{{ __alertmanager.has_relay }}"}
          - {path: "/etc/systemd/system/{{ __alertmanager.relay }}", template: relay.service.j2, when: "{{ __alertmanager.has_relay }}"}

    - name: Start Alertmanager
      celery_platform.stack.systemd_units:
        transaction: [alertmanager]
        units:
          - name: "{{ __alertmanager.relay }}"
            state: "{{ 'started' if __alertmanager.has_relay else 'absent' }}"
            files: ["{{ __alertmanager.webhook_file }}", "{{ __alertmanager.proxy_file }}", "{{ __alertmanager.relay_program }}"]
            remove: ["{{ __alertmanager.relay_program }}"]
            ready: {port: "{{ alertmanager_relay_port }}", path: /-/ready}
          - name: prometheus-alertmanager.service
            files: ["{{ __alertmanager.webhook_file }}"]
            reload_files: ["{{ __alertmanager.config }}"]
            ready: {port: "{{ alertmanager_port }}", path: /alertmanager/-/ready}
      tags: [alertmanager_start]
