"""One module for each subcommand of `celery-platform`."""

from celery_platform.cli.commands import (
    check,
    config,
    dead_letters,
    exporter,
    generate_key,
    limits,
    move_tasks,
    periodic,
    queues,
    repair_delays,
    requeue_legacy,
    return_tasks,
    round_trip,
    scheduled,
    stream,
)

ALL = [
    check.check,
    config.config,
    dead_letters.dead_letters,
    exporter.exporter,
    generate_key.generate_key,
    limits.limits,
    move_tasks.move_tasks,
    periodic.periodic,
    queues.queues,
    repair_delays.repair_delays,
    requeue_legacy.requeue_legacy,
    return_tasks.return_tasks,
    round_trip.round_trip,
    scheduled.scheduled,
    stream.stream,
]
