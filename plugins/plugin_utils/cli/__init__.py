"""The command `celery-stack`. It turns a command line into runs of ansible-playbook or a direct operation, and has no deployment logic.

scripts/celery_stack.py loads this package without Ansible, whose import would double the start-up time. So it may import only the standard
library, Click and the registry of operations, and only with relative imports.
"""
