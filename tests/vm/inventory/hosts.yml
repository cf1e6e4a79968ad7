---
# One machine with every service, and one application for each runtime.
all:
  children:
    lab:
      hosts:
        native:
          lab_host_number: 11
        boxed:
          lab_host_number: 11
    celery_alias:
      hosts:
        boxed:
          celery_app_runtime: container
    celery_worker:
      hosts:
        native:
        boxed:
    celery_beat:
      hosts:
        native:
        boxed:
    redis:
      hosts:
        native:
    rabbitmq:
      hosts:
        native:
    celery_flower:
      hosts:
        native:
    monitoring:
      hosts:
        native:
