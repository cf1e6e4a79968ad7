---
# Short enough for a test to wait for.
celery_app_soft_time_limit: 8
celery_app_time_limit: 12
# The tests connect to Redis from this machine, too.
redis_bind: [127.0.0.1, "{{ ansible_host }}"]
# Unusual values that must reach the application unchanged (tests/test_services.py).
celery_app_environment:
  ODD_TEXT: "a\tb\r\nc  \e ' \" ` $HOME ${HOME} %n \\ #x ß😀\n"
  EMPTY_TEXT: ""
  FALSE_TEXT: "false"
celery_app_secret_environment:
  MAIL_PASSWORD: "{{ vault_redis_requirepass[::-1] }} '$\\%n\n"
celery_app_credentials:
  provider_password: a-password-19-chars
celery_app_writable_paths: [/srv/uploads/pictures]
# The tests start the checks themselves. At the default interval, the timer would take CPU time from them.
host_checks_interval: 3600
