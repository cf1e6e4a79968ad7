"""The Prometheus exporter, which derives its metrics from the broker and from Celery events."""
