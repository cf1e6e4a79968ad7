---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: monitoring_proxy}
  tags: [monitoring_proxy, monitoring_proxy_preflight, monitoring_proxy_install]

- name: Check for revoked secrets
  ansible.builtin.import_tasks: ../../common/tasks/check_secrets.yml
  vars: {__common_role: monitoring_proxy}
  tags: [monitoring_proxy, monitoring_proxy_configure]

# In check mode, a new host stops here: these tasks need the package's folders.
- name: Configure and run the proxy
  when: not ansible_check_mode or __monitoring_proxy_package not in __probe.missing_packages
  tags: [monitoring_proxy, monitoring_proxy_configure]
  block:
    - name: Create the proxy's account
      ansible.builtin.include_role:
        name: celery_platform.stack.common
        tasks_from: account.yml
        rolespec_validate: false
        apply:
          tags: [always]
      vars:
        common_account: "{{ __monitoring_proxy.account }}"
      when: __monitoring_proxy.is_second and __monitoring_proxy.account not in __site.complete_accounts

    - name: Configure the proxy
      celery_platform.stack.config_files:
        transaction: monitoring_proxy
        files:
          # nginx reads this file for each request.
          - path: "{{ __monitoring_proxy.users_file }}"
            template: htpasswd.j2
            group: "{{ __monitoring_proxy.account }}"
            mode: "0640"
            secret: true
          # The start page, and the style that the runbooks share with it.
          - path: "{{ __monitoring_proxy.directory }}/www"
            contents:
              index.html: "{{ lookup('ansible.builtin.template', 'index.html.j2') }}"
              style.css: "{{ lookup('ansible.builtin.file', 'style.css', rstrip=false) }}"
              start.js: "{{ lookup('ansible.builtin.file', 'start.js', rstrip=false) }}"
              icon.svg: "{{ lookup('ansible.builtin.file', 'icon.svg', rstrip=false) }}"
            only: true
          - {path: "{{ __monitoring_proxy.config }}", template: nginx.conf.j2, validate: "{{ __monitoring_proxy_validate }}"}
          - path: "/etc/systemd/system/{{ __monitoring_proxy.service }}"
            template: proxy.service.j2
            when: "{{ __monitoring_proxy.is_second }}"
          - {path: "/etc/systemd/system/{{ __monitoring_proxy.service }}.d/celery-platform.conf", template: override.conf.j2}

    # A reload lets open connections finish. If nginx cannot bind a new address, it reports that only in the journal.
    - name: Start the proxy
      celery_platform.stack.systemd_units:
        transaction: [monitoring_proxy]
        units:
          - name: "{{ __monitoring_proxy.service }}"
            reload_files: "{{ __monitoring_proxy.reload_files }}"
            ready: {host: "{{ __monitoring_proxy.local_address }}", port: "{{ monitoring_proxy_port }}", timeout: 15, http: true}
      tags: [monitoring_proxy_start]

- name: Create the record of the secrets
  ansible.builtin.import_tasks: ../../common/tasks/record_secrets.yml
  vars: {__common_role: monitoring_proxy}
  tags: [monitoring_proxy, monitoring_proxy_configure]
