---
all:
  children:
    lab:
      hosts:
        # The tests of the web pages, which the scenario `lab` shares, expect this name.
        ops1:
          lab_host_number: 41
    redis: &host
      hosts:
        ops1:
    rabbitmq: *host
    celery_worker: *host
    celery_beat: *host
    celery_flower: *host
    monitoring: *host
    pki: *host
