---
all:
  vars:
    used: &used
      hosts:
        used:
  children:
    lab:
      hosts:
        used:
          lab_host_number: 11
    redis: *used
    celery_worker: *used
    celery_beat: *used
