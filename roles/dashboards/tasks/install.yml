---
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
