---
rules:
  - variable: celery_beat_max_interval
    that: celery_beat_max_interval | int >= 1
    allowed: 1 or more seconds
  - variable: celery_beat_max_interval
    that: celery_beat_scheduler != __celery_beat_redbeat or celery_beat_max_interval | int <= 10
    allowed: at most 10 seconds with RedBeat, whose lock runs out 30 seconds after a tick
  # Beat notifies the watchdog once per tick.
  - variable: celery_beat_watchdog
    that: celery_beat_watchdog == 0 or celery_beat_max_interval | int < celery_beat_watchdog < 10 ** 9
    allowed: >-
      more seconds than celery_beat_max_interval ({{ celery_beat_max_interval }}), or systemd would restart an idle beat; 0 for no watchdog
  - variable: celery_beat_scheduler
    that: >-
      celery_beat_scheduler != __celery_beat_redbeat
      or [celery_app_broker_url, celery_app_result_backend] | select('match', '(rediss?|sentinel)://') | length > 0
    allowed: any other where neither broker nor result backend is Redis, which holds RedBeat's schedule and its lock
  - variable: celery_beat_scheduler
    that: __celery_beat_hosts | length == 1 or celery_beat_scheduler == __celery_beat_redbeat
    allowed: >-
      {{ __celery_beat_redbeat }} on several hosts ({{ __celery_beat_hosts | join(', ') }}); with any other, each of
      them would send every periodic task
