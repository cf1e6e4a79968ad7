---
environments: [[celery_worker_list, __celery_worker.environment]]
service_environments: [[celery_worker_list, __celery_worker.environment]]
rules:
  - variable: celery_worker_list
    found: __celery_worker.refused_arguments
    allowed: >-
      the application's own options, --include, --max-tasks-per-child, --optimization and --prefetch-multiplier, written as --name or
      --name=value. The role sets all other arguments; use the worker's keys (queues, concurrency, pool, time_limit) to change them
  - variable: celery_worker_list
    that: celery_worker_list | length > 0
    allowed: at least one worker
  - variable: celery_worker_list
    that: celery_worker_list | map(attribute='name') | unique | length == celery_worker_list | length
    found: celery_worker_list | map(attribute='name')
    allowed: a unique name for each worker
  - variable: celery_worker_list
    that: celery_worker_list | rejectattr('name', 'match', '^[A-Za-z0-9_.]{1,100}$') | length == 0
    found: celery_worker_list | map(attribute='name')
    allowed: names of letters, digits, _ and ., at most 100 characters long
  - variable: celery_worker_list
    found: celery_worker_list | selectattr('queues', 'falsy') | map(attribute='name')
    allowed: at least one queue for each worker
  - variable: celery_worker_list
    found: celery_worker_list | map(attribute='queues') | flatten | reject('in', __celery_app.queue_names) | unique
    allowed: queues that are listed in celery_app_queues
  - {variable: celery_worker_list.concurrency, range: [1, null]}
  - variable: celery_worker_list
    found: celery_worker_list | selectattr('concurrency_max', 'defined') | list
      | celery_platform.stack.workers_that_cannot_grow(celery_worker_concurrency,
      celery_worker_pool)
    allowed: a concurrency_max that is greater than the worker's concurrency. Autoscaling also requires the prefork pool
  - variable: celery_worker_list
    that: celery_worker_list | selectattr('cpu_quota', 'defined') | rejectattr('cpu_quota', 'match', '^[1-9][0-9]{0,6}%$') | length == 0
    found: celery_worker_list | selectattr('cpu_quota', 'defined') | map(attribute='cpu_quota')
    allowed: a cpu_quota as a percentage of one CPU, such as 150%
  - {variable: celery_worker_list.cpu_weight, range: [1, 10000]}
  - variable: celery_worker_list
    found: __celery_worker.invalid_memory_limits
    allowed: >-
      a memory_max of at least 32M. Use a size such as 512M, 512Mi or 2GB, a percentage of the host's memory up to 100%, or infinity
  - variable: celery_worker_list
    found: __celery_worker.limits | map('string') | reject('match', '^[0-9]{1,9}$')
    allowed: a soft_time_limit, time_limit and max_memory_per_child from 0 to 999999999
  - variable: celery_worker_list
    found: __celery_worker.invalid_arguments
    allowed: --max-tasks-per-child=N and --prefetch-multiplier=N with an integer N, --optimization=default or fair, and --include=MODULES
  - variable: celery_worker_watchdog
    that: celery_worker_watchdog == 0 or 5 <= celery_worker_watchdog < 10 ** 9
    allowed: 5 or more seconds, or 0 for no watchdog
  - variable: celery_worker_stop_margin
    range: [0, 999999999]
    allowed: 0 or more seconds
  - variable: celery_worker_list
    that: >-
      celery_app_settings.redis_transport | default('atomic', true) != 'kombu' or celery_worker_list | selectattr('time_limit', 'defined')
      | rejectattr('time_limit', 'lt', __celery_app.visibility_timeout | int) | length == 0
    found: celery_worker_list | selectattr('time_limit', 'defined') | map(attribute='time_limit')
    allowed: time limits below celery_app_visibility_timeout. Otherwise, kombu's Redis transport redelivers tasks that are still running
  - variable: celery_worker_list
    found: __celery_worker.without_grace
    allowed: a soft_time_limit below the time_limit for each worker. A worker that omits a limit uses the application's value
  - {variable: celery_worker_concurrency, range: [1, null]}
  - variable: celery_app_queues
    found: __celery_app.queue_names | reject('in', __celery_worker.consumed_queues)
    allowed: queues that at least one worker consumes. Add the listed queues to a worker in celery_worker_list, or remove them
