---
- name: Read the IDs of the brokers' data
  celery_platform.stack._data_identity:
    directory: "{{ __lock_directory | default('') }}"
    redis: "{{ __redis.server if 'redis' in group_names else omit }}"
    rabbitmq: "{{ __rabbitmq.node if 'rabbitmq' in group_names else omit }}"
    history: "{{ __data_with_history | default(false) }}"
  register: __data_answer
