---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Workers to run on the host.
#   name: Name of the worker and its log file. Must be unique on the host. Required.
#   queues: Queues that the worker consumes. A single name needs no list. Required.
#   concurrency: Number of pool processes, threads or greenlets, 1 or more.
#   concurrency_max: Maximum number of processes for autoscaling with the `prefork` pool. An idle worker scales down to `concurrency`.
#   pool: Celery pool that runs the worker's tasks. Choices: prefork, threads, solo, gevent.
#   soft_time_limit: Soft time limit for this worker's tasks in seconds. Overrides `celery_app_soft_time_limit`.
#   time_limit: Hard time limit for this worker's tasks in seconds. Overrides `celery_app_time_limit`.
#   max_memory_per_child: Memory limit for a pool process in MiB. A process that exceeds it is replaced after its current task.
#   memory_max: Memory limit for the whole worker, as a size (1G, 512Mi), a percentage of the host's memory, or infinity. Defaults to 80%.
#   cpu_quota: CPU time limit for the whole worker, as a percentage of one CPU, such as 150%.
#   cpu_weight: Relative CPU share of the worker when the host is busy, 1 to 10000. The systemd default is 100.
#   environment: Environment variables for this worker, which override `celery_app_environment`. Do not include secrets, because every user
#     on the host can read these variables.
#   arguments: Additional worker options, as `--name` or `--name=value`. You can pass `--include`, `--max-tasks-per-child`,
#     `--optimization`, `--prefetch-multiplier` and any options that the application defines.
celery_worker_list:
  - name: default
    queues: [default]
# Number of pool processes, threads or greenlets for workers that do not set `concurrency`. By default, the application's
# `worker_concurrency`, or else 2.
celery_worker_concurrency: null
# Celery pool for workers that do not set `pool`. `application` uses the application's `worker_pool`, or else `prefork`. Choices:
# application, prefork, threads, solo, gevent.
celery_worker_pool: application
# Whether a deploy or rollback starts a second process of a worker while the old process finishes long tasks. Turn it off on hosts that lack
# the memory for both. A worker that runs one task at a time never overlaps.
celery_worker_overlap: true
# Seconds beyond its time limit that a stopping worker has to finish its tasks.
celery_worker_stop_margin: 30
# Seconds without a heartbeat before systemd considers a worker stuck and restarts it. 0 disables the watchdog.
celery_worker_watchdog: 60
