---
- name: Configure Grafana's data source and dashboards
  celery_platform.stack.config_files:
    transaction: grafana
    files:
      - path: /etc/grafana/provisioning/datasources/celery-platform.yml
        template: grafana-datasources.yml.j2
        group: grafana
        mode: "0640"
      - path: /etc/grafana/provisioning/dashboards/celery-platform.yml
        template: grafana-dashboards.yml.j2
        group: grafana
        mode: "0640"

- name: Restart Grafana if its settings have changed
  celery_platform.stack.systemd_units:
    transaction: [grafana]
    units:
      - name: grafana-server.service
        files:
          - /etc/grafana/provisioning/datasources/celery-platform.yml
          - /etc/grafana/provisioning/dashboards/celery-platform.yml
        state: kept
