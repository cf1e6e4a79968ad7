"""Runs the on-call operations over SSH, without a playbook. `session.Session` is the entry point.

An operation in plugin_utils/operations asks hosts through a fleet. These parts provide the fleet and carry its calls:

- A session provides the fleet over SSH sessions that stay open.
- The console (celery_stack/console) renders a session's cached reports with Flask. It polls through `celery-platform batch`, which imports
  the application once.
- The action `_operate` provides the fleet in a playbook, with one task for each round of calls.
- The agent (module_utils/remote) runs each call in its own process on the host. A call is a function, or one of the collection's modules.
- The action `_module` runs a playbook's modules through the agent. A relay process keeps each host's session open between tasks.
"""
