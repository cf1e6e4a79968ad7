---
argument_specs:
  main:
    short_description: Installs dashboards for workers, tasks and brokers
    description:
      - Installs three dashboards in Grafana's JSON format, and a viewer that displays them in a browser without Grafana.
    options:
      dashboards_folder:
        description: >-
          Directory for the dashboards and their viewer. Defaults to the directory that Prometheus serves at /prometheus/user/dashboards/.
        type: path
      dashboards_grafana:
        description: Whether to provision the dashboards and a Prometheus data source in a Grafana that is already installed on the host.
        type: bool
        default: false
