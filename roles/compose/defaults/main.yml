---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Desired state of the containers. `absent` also deletes their data. Choices: started, absent.
compose_state: started
# Whether to also start Flower, the Celery exporter and Prometheus.
compose_monitoring: false
# Compose project name, which is the prefix of container and volume names. Defaults to the application name.
compose_name: "{{ celery_app_name }}"
# Directory on the controller for the Compose project. Defaults to `.lab/compose/` followed by the inventory name.
compose_directory: "{{ __site_environment.source
  | celery_platform.stack._compose_directory('.lab/compose' | celery_platform.stack.output_path, compose_name | default('')) }}"
# Number of containers for each worker.
compose_replicas: 3
# TCP port on 127.0.0.1 at which Flower is published.
compose_flower_port: 5555
# TCP port on 127.0.0.1 at which Prometheus is published.
compose_prometheus_port: 9090
