"""Runs the on-call operations over SSH, without a playbook. `session.Session` is the entry point."""
