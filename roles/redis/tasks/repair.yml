---
- name: Restart or stop faulty replicas
  celery_platform.stack._redis_repair:
    server: "{{ __redis_server }}"
    fault: "{{ __redis_prepared.fault }}"
    transaction: redis
    replication: "{{ __redis_replication }}"
    replicas_only: true
  register: __redis_repaired
  throttle: 1
  when: __redis_replicated

- name: Reload or restart a faulty master
  celery_platform.stack._redis_repair:
    server: "{{ __redis_server }}"
    fault: "{{ __redis_prepared.fault }}"
    transaction: redis
    replication: "{{ __redis_replication if __redis_replicated else omit }}"
  throttle: 1
  when: not __redis_replicated or __redis_repaired.done == 'deferred'
