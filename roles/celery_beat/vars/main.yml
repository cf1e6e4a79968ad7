---
__celery_beat_hosts: "{{ groups['celery_beat'] | default([]) | select('in', site_app_hosts) }}"
__celery_beat_redbeat: redbeat.RedBeatScheduler
__celery_beat_shares_lock: "{{ __celery_beat_hosts | length > 1 }}"
__celery_beat_default_interval: "{{ site_beat_intervals[celery_beat_scheduler] | default(site_beat_interval) }}"
