"""Retries, circuit breakers and rate limits for the tasks that the settings name."""
