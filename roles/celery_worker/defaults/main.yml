---
# The workers of a host. Each: name, queues, and optionally concurrency, concurrency_max (while tasks wait), pool, soft_time_limit,
# time_limit, max_memory_per_child (MiB), memory_max (1G; 80% of the host's if unset), cpu_quota (150%), cpu_weight (1 to 10000; a
# service that sets none has 100), environment (variables besides those of celery_app_environment, over which they win; no secrets),
# arguments (further options).
celery_worker_list:
  - name: default
    queues: [default]
# For workers that set no concurrency or pool. By default, the application's worker_concurrency and worker_pool apply, else 2 and prefork.
celery_worker_concurrency: null
celery_worker_pool: application
# Whether the new revision serves a worker's queues while its old process finishes long tasks. This needs memory for both.
celery_worker_overlap: true
# Seconds that a stopping worker is given beyond its time limit.
celery_worker_stop_margin: 30
# Seconds without a sign of life after which a worker is taken to be stuck, and restarted.
celery_worker_watchdog: 60
