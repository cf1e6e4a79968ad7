"""Functions that interpret the hosts' results. Operations call them, and each module's FilterModule exposes them to playbooks."""
