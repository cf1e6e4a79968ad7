"""Decides which hosts and backups belong to a deployment. docs/how-to/environments.md describes the rules."""
