---
# Six hosts on this machine: three for data, two for the application, one for operations.
all:
  children:
    # `make deploy ENV=lab` starts these hosts as Podman containers. lab_host_number is the last octet of a host's IP address.
    # The connection settings are written to lab.yml in this directory, which git ignores.
    lab:
      hosts:
        data1:
          lab_host_number: 21
        data2:
          lab_host_number: 22
        data3:
          lab_host_number: 23
        app1:
          lab_host_number: 31
        app2:
          lab_host_number: 32
        ops1:
          lab_host_number: 41
    redis:
      hosts:
        data1:
        data2:
        data3:
    redis_sentinel:
      hosts:
        data1:
        data2:
        data3:
    rabbitmq:
      hosts:
        data1:
        data2:
        data3:
    celery_worker:
      hosts:
        app1:
        app2:
    # One beat instance is active and the other is on standby.
    celery_beat:
      hosts:
        app1:
        app2:
    # Flower, Prometheus, Alertmanager and the reverse proxy in front of them.
    celery_flower:
      hosts:
        ops1:
    monitoring:
      hosts:
        ops1:
    # Each host in this group gets a TLS certificate.
    pki:
      children:
        redis:
        redis_sentinel:
        rabbitmq:
        celery_worker:
        celery_beat:
        celery_flower:
        monitoring:
