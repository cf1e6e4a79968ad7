"""Validates a host's settings on the controller, for the action `check_settings`. `steps.check_host` lists the checks."""
