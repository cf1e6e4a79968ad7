"""The checks of one host, which `status` and the host's timer share. The timer runs them without Ansible, on Python 3.10 or later."""
