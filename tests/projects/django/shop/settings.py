"""Django's settings."""

import os
from pathlib import Path

BASE_DIR = Path(__file__).resolve().parent.parent
SECRET_KEY = os.environ.get("SECRET_KEY", "for development only")
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "django_celery_beat", "django_celery_results", "accounts"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": BASE_DIR / "db.sqlite3"}}
DATABASES["default"]["OPTIONS"] = {"transaction_mode": "IMMEDIATE", "timeout": 30}
if "DB_HOST" in os.environ:
    DATABASES["default"] = {name: os.environ[f"DB_{name}"] for name in ("HOST", "NAME", "USER", "PASSWORD")}
    DATABASES["default"]["ENGINE"] = "django.db.backends.postgresql"
CACHES = {
    "default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": os.environ.get("CACHE_URL", "redis://localhost/1")}
}
TIME_ZONE = "Europe/Berlin"

CELERY_BROKER_URL = os.environ.get("CELERY_BROKER_URL", "redis://localhost/0")
CELERY_RESULT_BACKEND = "django-db"
CELERY_BEAT_SCHEDULER = "django_celery_beat.schedulers:DatabaseScheduler"
CELERY_BEAT_SCHEDULE = {"census": {"task": "accounts.tasks.count_users", "schedule": 10}}
