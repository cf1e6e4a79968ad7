---
argument_specs:
  main:
    short_description: Runs Flower
    description:
      - Runs Flower, a web interface for workers and tasks, as the sandboxed systemd service C(flower.service). Flower listens on a Unix
        socket that only the monitoring proxy can open.
    options:
      celery_flower_read_only:
        description: Whether Flower rejects requests that change state, such as shutting down workers, revoking tasks and sending tasks.
        type: bool
        default: true
      celery_flower_users:
        description: >-
          Users who can log in to Flower. Defaults to C(monitoring_proxy_users), because the proxy forwards each user's name and password.
        type: list
        elements: dict
        options:
          name:
            description: User name.
            type: str
            required: true
          password:
            description: The user's password, at least 24 characters.
            type: str
            required: true
      celery_flower_max_tasks:
        description: Maximum number of tasks that Flower keeps in memory. This history is lost when Flower restarts.
        type: int
        default: 10000
      celery_flower_options:
        description: >-
          Additional Flower options, such as natural_time and tasks_columns. Do not include secrets, because every user on the host can read
          these options. See https://flower.readthedocs.io/en/latest/config.html.
        type: dict
        default: {}
