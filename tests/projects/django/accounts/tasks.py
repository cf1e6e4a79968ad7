"""Tasks that use the database and the cache."""

from celery import shared_task
from django.contrib.auth.models import User
from django.core.cache import cache

GREETING = "Hello"


@shared_task
def count_users() -> int:
    """Return the number of users."""
    return User.objects.count()


@shared_task
def register(name: str) -> str:
    """Create a user, and return a greeting. Raises IntegrityError if the name is taken."""
    cache.set(name, f"{GREETING}, {User.objects.create(username=name)}")
    print(f"\x1b[32mRegistered\x1b[0m {name}")
    return cache.get(name)
