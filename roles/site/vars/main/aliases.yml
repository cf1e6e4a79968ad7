---
# The defaults and the manual of 0.3.0 named these, so inventories may have copied them. The roles do not read them.
site_applications: "{{ groups | celery_platform.stack.applications(hostvars, inventory_hostname) }}"
site_app_own_urls: "{{ __celery_app.own_urls }}"
site_app_uses_own: "{{ __celery_app.uses_own }}"
site_app_uses_rabbitmq: "{{ __celery_app.uses_rabbitmq }}"
site_measured_hosts: "{{ __site.measured_hosts }}"
site_monitored: "{{ __celery_monitor.applications }}"
