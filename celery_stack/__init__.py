"""The command `celery-stack` and its console. They turn requests into playbook runs or direct operations, and have no deployment logic.

Importing Ansible would double the start-up time, so only `direct` loads it, on first use.
"""
