---
# The queues that the application's workers of any host consume.
__celery_worker_consumed_queues: "{{ groups['celery_worker'] | select('in', site_app_hosts) | map('extract', hostvars)
  | map(attribute='celery_worker_list', default=[{'queues': ['default']}]) | flatten | map(attribute='queues') | flatten | unique }}"
__celery_worker_files: "{{ celery_worker_list | celery_platform.stack.worker_units(site_app_next ~ '/units/' ~ site_app_units
  ~ '-worker', site_app_unit_type) }}"
__celery_worker_environment: "{{ celery_worker_list | celery_platform.stack.environment_of_workers }}"
# Options of `celery` and `celery worker` (5.7.0) that are the role's, or that its promises stand on.
__celery_worker_owned_options:
  [app, autoscale, beat, broker, concurrency, config, detach, disable-prefetch, discard, events, exclude-queues, executable, gid,
   heartbeat-interval, help, hostname, loader, logfile, loglevel, max-memory-per-child, no-color, pidfile, pool, pool-start-method, purge,
   queues, quiet, result-backend, schedule, schedule-filename, scheduler, skip-checks, soft-time-limit, statedb, task-events, time-limit,
   uid, umask, version, without-gossip, without-heartbeat, without-mingle, workdir]
# Words that are no options would change Celery's configuration: worker.task_acks_late=no.
__celery_worker_refused_arguments: "{{ celery_worker_list | map(attribute='arguments', default=[]) | flatten
  | reject('match', '^--(?!(' ~ __celery_worker_owned_options | join('|') ~ ')(=|$))[A-Za-z][A-Za-z0-9_-]*(=|$)') }}"
__celery_worker_invalid_arguments: "{{ celery_worker_list | map(attribute='arguments', default=[]) | flatten | select('match',
  '^--((max-tasks-per-child|prefetch-multiplier)(?!=[0-9]+$)|optimization(?!=(default|fair)$)|include(?!=.))(=|$)') }}"
__celery_worker_invalid_memory_limits: "{{ celery_worker_list | selectattr('memory_max', 'defined') | map(attribute='memory_max')
  | celery_platform.stack.invalid_memory_limits(ansible_facts['memtotal_mb'] | default(none)) }}"
__celery_worker_limits: "{{ celery_worker_list | map('dict2items') | flatten
  | selectattr('key', 'in', ['soft_time_limit', 'time_limit', 'max_memory_per_child']) | map(attribute='value') }}"
__celery_worker_without_grace: "{{ celery_worker_list
  | celery_platform.stack.workers_without_grace(site_soft_time_limit, site_time_limit) }}"
