"""Adapts the internals of Celery and kombu: extension points, access to the configuration, and backports for older versions."""
