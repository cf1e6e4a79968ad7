"""Filters that remain only because they were released. No role or playbook needs them."""
