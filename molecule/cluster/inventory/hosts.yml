---
all:
  children:
    lab:
      hosts:
        data1:
          lab_host_number: 21
        data2:
          lab_host_number: 22
        ops1:
          lab_host_number: 41
    redis: &all
      hosts:
        data1:
        data2:
        ops1:
    redis_sentinel: *all
    rabbitmq: *all
    pki: *all
    celery_worker: &application
      hosts:
        data1:
    celery_beat: *application
    celery_flower: &operations
      hosts:
        ops1:
    monitoring: *operations
