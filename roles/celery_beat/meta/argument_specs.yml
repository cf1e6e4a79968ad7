---
argument_specs:
  main:
    short_description: Runs Celery beat
    description:
      - Runs beat, which sends the periodic tasks, as the sandboxed systemd service C(celery-<application>-beat.service).
    options:
      celery_beat_max_interval:
        description: Maximum number of seconds that beat sleeps between checks of the schedule. Defaults to 60, or to 5 with RedBeat.
        type: int
      celery_beat_scheduler:
        description: >-
          Scheduler class, such as django_celery_beat.schedulers:DatabaseScheduler. If empty, beat uses the application's
          C(beat_scheduler), or else Celery's file-based scheduler. Several beat hosts require redbeat.RedBeatScheduler, which is then the
          default and stores the schedule and a lock in Redis. One instance is active, and another takes over within 35 seconds if it
          stops.
        type: str
      celery_beat_watchdog:
        description: >-
          Seconds without a scheduler tick before systemd considers beat stuck and restarts it. Allow for ticks that wait for the broker.
        type: int
        default: 600
