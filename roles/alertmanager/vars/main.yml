---
__alertmanager_config: /etc/prometheus/celery-platform-alertmanager.yml
__alertmanager_webhook_file: /etc/prometheus/credentials/alertmanager-webhook
__alertmanager_data: /var/lib/prometheus/alertmanager
# Of each application, the alert that the broker is down that carries its tasks.
__alertmanager_broker_alerts: "{{ site_monitored | map(attribute='name')
  | zip(query('celery_platform.stack.for_applications', '__alertmanager_broker_alert')) }}"
__alertmanager_broker_alert: "{{ 'RabbitmqMajorityDown' if celery_broker | default('redis') == 'rabbitmq' else 'RedisWithoutMaster' }}"
