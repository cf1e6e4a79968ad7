---
__celery_beat_hosts: "{{ groups['celery_beat'] | default([]) | select('in', site_app_hosts) }}"
__celery_beat_redbeat: redbeat.RedBeatScheduler
__celery_beat_shares_lock: "{{ __celery_beat_hosts | length > 1 }}"
__celery_beat_default_interval: "{{ site_beat_intervals[celery_beat_scheduler] | default(site_beat_interval) }}"
# Options of the command line that yield to the application's settings. hostvars has no role defaults.
__celery_beat_default_options: "{{ ['schedule'] + (['max-interval'] if celery_beat_max_interval == __celery_beat_default_interval
  and hostvars[inventory_hostname].celery_beat_max_interval is not defined else []) }}"
