---
all:
  vars:
    one: &one
      hosts:
        quickstart:
  children:
    lab:
      hosts:
        quickstart:
          lab_host_number: 11
    redis: *one
    celery_worker: *one
    celery_beat: *one
    celery_producer: *one
    celery_flower: *one
    monitoring: *one
