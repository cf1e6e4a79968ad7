---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Directory for the dashboards and their viewer. Defaults to the directory that Prometheus serves at /prometheus/user/dashboards/.
dashboards_folder: "{{ prometheus_assets }}/dashboards"
# Whether to provision the dashboards and a Prometheus data source in a Grafana that is already installed on the host.
dashboards_grafana: false
