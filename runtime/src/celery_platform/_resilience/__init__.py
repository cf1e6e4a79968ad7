"""Retries, circuit breakers, rate limits and concurrency limits for the tasks that the settings name."""
