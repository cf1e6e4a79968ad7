---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: dashboards}
  tags: [dashboards, dashboards_preflight, dashboards_install]

- name: Install the dashboards and their viewer
  celery_platform.stack.config_files:
    files:
      - path: "{{ dashboards_folder }}"
        contents: "{{ dict(__dashboards_files | map('basename') | zip(query('ansible.builtin.file', *__dashboards_files, rstrip=false)))
          | combine(__dashboards_json, {'scrape.js': 'const SCRAPE_SECONDS = ' ~ prometheus_scrape_interval ~ ';\n'}) }}"
      - {path: "{{ dashboards_folder }}/chart.js", target: /usr/share/javascript/chart.js/chart.min.js}
  vars:
    __dashboards_files: "{{ query('ansible.builtin.fileglob', role_path ~ '/files/viewer/*') }}"
    __dashboards_json: "{{ lookup('celery_platform.stack._dashboards') }}"
  tags: [dashboards, dashboards_install]

- name: Install the dashboards in Grafana
  ansible.builtin.import_tasks: grafana.yml
  when: dashboards_grafana
  tags: [dashboards, dashboards_grafana]
