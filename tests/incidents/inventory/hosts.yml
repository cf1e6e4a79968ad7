---
all:
  children:
    lab:
      children: &applications
        shop:
        depot:
    shop:
      hosts:
        app1:
          lab_host_number: 11
    depot:
      hosts:
        app1-depot:
          lab_host_number: 11
    celery_alias:
      children:
        depot:
    celery_worker:
      children: *applications
    pki:
      children:
        shop:
    redis: &first
      hosts:
        app1:
    rabbitmq: *first
    celery_beat: *first
