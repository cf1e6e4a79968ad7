"""The units and files of the role host_checks."""

#: The stem of the timer and its service.
TIMER = "host-checks"
SETTINGS = "/etc/celery-platform-checks.json"
PROGRAM, STATE = "/usr/local/lib/celery-platform-checks", "/var/lib/celery-platform-checks"
#: The link through which the node exporter reads the timer's metrics.
TEXTFILE = "/etc/celery/celery-platform-checks.prom"
APT_SETTINGS = "/etc/apt/apt.conf.d/09celery-platform"
FILES = (SETTINGS, PROGRAM, STATE, TEXTFILE, APT_SETTINGS)
