"""The units and files of the role host_checks."""

#: The stem of the timer and its service.
TIMER = "host-checks"
SETTINGS = "/etc/celery-platform-checks.json"
PROGRAM, STATE = "/usr/local/lib/celery-platform-checks", "/var/lib/celery-platform-checks"
#: The link through which the node exporter reads the timer's metrics.
TEXTFILE = "/etc/celery/celery-platform-checks.prom"
APT_SETTINGS = "/etc/apt/apt.conf.d/09celery-platform"
#: The file in which root asks the next run for a test alert, and the answer's name in the service's runtime directory.
TEST_REQUEST, TEST_ANSWER = "/run/celery-platform-checks.test", "test.json"
RUNTIME = "/run/celery-platform-checks"
#: The file in which root leaves the IDs of RabbitMQ's data for one run.
RABBITMQ_IDS = f"{RUNTIME}.rabbitmq-ids"
FILES = (SETTINGS, PROGRAM, STATE, TEXTFILE, APT_SETTINGS)
