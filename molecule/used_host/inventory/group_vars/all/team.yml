---
# Variables of the team's own playbooks.
celery_broker_url: redis://shop@127.0.0.1:6379/2
celery_concurrency: 1
redis_url: redis://127.0.0.1:6379/2
check_settings_ignore: [redis_url]

# The account that the team logs in with.
celery_app_user: deploy
