---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Whether Flower rejects requests that change state, such as shutting down workers, revoking tasks and sending tasks.
celery_flower_read_only: true
# Users who can log in to Flower. Defaults to `monitoring_proxy_users`, because the proxy forwards each user's name and password.
#   name: User name. Required.
#   password: The user's password, at least 24 characters. Required.
celery_flower_users: "{{ monitoring_proxy_users }}"
# Maximum number of tasks that Flower keeps in memory. This history is lost when Flower restarts.
celery_flower_max_tasks: 10000
# Additional Flower options, such as natural_time and tasks_columns. Do not include secrets, because every user on the host can read these
# options. See https://flower.readthedocs.io/en/latest/config.html.
celery_flower_options: {}
