---
# Whether the containers shall run: started or absent, with all that they keep.
compose_state: started
# Start Flower, the exporter and Prometheus, too.
compose_monitoring: false
# Name that containers and volumes begin with.
compose_name: "{{ celery_app_name }}"
# Folder on this machine for what Compose reads.
compose_directory: "{{ __site_environment.source
  | celery_platform.stack._compose_directory('.lab/compose' | celery_platform.stack.output_path, compose_name | default('')) }}"
# Containers of each worker.
compose_replicas: 3
# Ports on 127.0.0.1 for Flower and Prometheus.
compose_flower_port: 5555
compose_prometheus_port: 9090
