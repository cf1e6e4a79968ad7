"""Decides which hosts and backups belong to a deployment. docs/reference/environments.md describes the rules."""
