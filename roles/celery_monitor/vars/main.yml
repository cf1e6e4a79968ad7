---
__celery_monitor_packages: [python3-packaging, python3-venv]
