"""Decides which hosts and backups belong to a deployment. docs/environments.md describes the rules."""
