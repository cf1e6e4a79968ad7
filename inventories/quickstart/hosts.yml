---
# All services on a single host.
all:
  children:
    # `make deploy` starts these hosts as Podman containers. lab_host_number is the last octet of a host's IP address.
    # The connection settings are written to lab.yml in this directory, which git ignores.
    lab:
      hosts:
        quickstart:
          lab_host_number: 11
    redis:
      hosts:
        quickstart:
    celery_worker:
      hosts:
        quickstart:
    celery_beat:
      hosts:
        quickstart:
    # Flower, Prometheus, Alertmanager and dashboards, behind a reverse proxy on 127.0.0.1:8080.
    # See group_vars/all/main.yml for the required settings.
    # celery_flower:
    #   hosts:
    #     quickstart:
    # monitoring:
    #   hosts:
    #     quickstart:
