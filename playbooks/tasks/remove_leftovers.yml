---
# playbooks/stages/cleanup.yml defines the variables.
- name: Stop services that are no longer assigned to this host
  celery_platform.stack.systemd_units:
    units: "{{ __unwanted | community.general.remove_keys(['groups']) | map('combine', {'state': 'absent'}) }}"
  when: __has_unwanted_units

# By now, the producers of other applications have their settings. One host at a time, because the services are restarted.
- name: Remove unused producer configuration
  celery_platform.stack.celery_revision:
    state: absent
    keep_producers: "{{ __senders }}"
  throttle: 1
  when: __has_unused_producers

- name: Stop Redis replicas that were removed from the inventory
  ansible.builtin.include_role:
    name: celery_platform.stack.redis
    tasks_from: retire.yml
  when: __is_retired_redis

- name: Remove RabbitMQ nodes that have left the cluster
  ansible.builtin.include_role:
    name: celery_platform.stack.rabbitmq
    tasks_from: retire.yml
  when: __is_retired_rabbitmq
