---
argument_specs:
  main:
    short_description: Runs the Celery workers of a host
    description:
      - Runs each worker as a sandboxed systemd service, C(celery-<application>-worker@<name>.service).
    options:
      celery_worker_list:
        description: Workers to run on the host.
        type: list
        elements: dict
        default: [{name: default, queues: [default]}]
        options:
          name:
            description: Name of the worker and its log file. Must be unique on the host.
            type: str
            required: true
          queues:
            description: Queues that the worker consumes. A single name needs no list.
            type: list
            elements: str
            required: true
          concurrency:
            description: Number of pool processes, threads or greenlets, 1 or more.
            type: int
          concurrency_max:
            description: Maximum number of processes for autoscaling with the C(prefork) pool. An idle worker scales down to C(concurrency).
            type: int
          pool:
            description: Celery pool that runs the worker's tasks.
            type: str
            choices: [prefork, threads, solo, gevent]
          soft_time_limit:
            description: Soft time limit for this worker's tasks in seconds. Overrides C(celery_app_soft_time_limit).
            type: int
          time_limit:
            description: Hard time limit for this worker's tasks in seconds. Overrides C(celery_app_time_limit).
            type: int
          max_memory_per_child:
            description: Memory limit for a pool process in MiB. A process that exceeds it is replaced after its current task.
            type: int
          memory_max:
            description: >-
              Memory limit for the whole worker, as a size (1G, 512Mi), a percentage of the host's memory, or infinity. Defaults to 80%.
            type: str
          cpu_quota:
            description: CPU time limit for the whole worker, as a percentage of one CPU, such as 150%.
            type: str
          cpu_weight:
            description: Relative CPU share of the worker when the host is busy, 1 to 10000. The systemd default is 100.
            type: int
          environment:
            description: >-
              Environment variables for this worker, which override C(celery_app_environment). Do not include secrets, because every user
              on the host can read these variables.
            type: dict
          arguments:
            description: >-
              Additional worker options, as C(--name) or C(--name=value). You can pass C(--include), C(--max-tasks-per-child),
              C(--optimization), C(--prefetch-multiplier) and any options that the application defines.
            type: list
            elements: str
      celery_worker_concurrency:
        description: >-
          Number of pool processes, threads or greenlets for workers that do not set C(concurrency). By default, the application's
          C(worker_concurrency), or else 2.
        type: int
      celery_worker_pool:
        description: >-
          Celery pool for workers that do not set C(pool). C(application) uses the application's C(worker_pool), or else C(prefork).
        type: str
        default: application
        choices: [application, prefork, threads, solo, gevent]
      celery_worker_overlap:
        description: >-
          Whether a deploy or rollback starts a second process of a worker while the old process finishes long tasks. Turn it off on hosts
          that lack the memory for both. A worker that runs one task at a time never overlaps.
        type: bool
        default: true
      celery_worker_stop_margin:
        description: Seconds beyond its time limit that a stopping worker has to finish its tasks.
        type: int
        default: 30
      celery_worker_watchdog:
        description: Seconds without a heartbeat before systemd considers a worker stuck and restarts it. 0 disables the watchdog.
        type: int
        default: 60
