"""A Django project that follows the manuals of Celery, django-celery-results and django-celery-beat."""

from shop.celery import app as celery_app

__all__ = ("celery_app",)
