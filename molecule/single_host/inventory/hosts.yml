---
all:
  children:
    lab:
      hosts:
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
