"""The parts of scripts/bench/peers.py, and the method behind the figures in docs/explanation/peers.md.

Every contender runs the same synchronous task, which takes a 1 KiB argument and appends one line to a local file. Within a scenario, the
contenders run in turn, and the order alternates between rounds.

Celery Platform's settings, its restricted broker user, and RabbitMQ's queues and policies are rendered from the roles. The worker logs to
two files, one of which stands in for the journal, and sends task events, which nothing receives. It runs without systemd's sandbox.
RabbitMQ is a single node. The Sentinel scenarios have a primary, one replica and one Sentinel, with TLS and client certificates. There,
Celery Platform also waits for the replica to confirm each task that it publishes, which plain Celery cannot do.

Unless its name says otherwise, a contender has these settings, and the benchmark fails if one is not in effect:

- It acknowledges a task after it has run, and holds one message per process.
- It logs at INFO and stores results in Redis.
- It uses Redis with an append-only file, or a RabbitMQ quorum queue with persistent messages and publisher confirms. As in a deployment,
  a single Redis flushes each write, and a Redis with Sentinel once a second.

These differences remain:

- The others send no task events, except "Plain Celery with events", and do not replace their processes.
- Taskiq leaves acknowledged messages in its stream.
- Dramatiq polls Redis, and sleeps for at least 5 ms whenever its prefetch limit is reached or the queue is empty.

A contender "as shipped" keeps its library's defaults, except that it stores results. Plain Celery then acknowledges early, prefetches four
messages per process, logs at WARNING, stores no STARTED, and uses a classic queue without confirms. Taskiq runs 100 tasks per process and
Dramatiq 8 threads, and RQ forks for each job. contenders.py has each configuration.

A TCP proxy adds the scenario's delay to every round trip to the broker and the result backend. The proxy shares the machine's cores,
which costs most for contenders that make many round trips.

In the first throughput scenario, Celery Platform is measured for 1,000 tasks per process after a warm-up, which includes replacing its
processes. Its PSS is the larger of two readings, before and after that replacement. Everything else is measured for three seconds, or
until the queue is nearly empty, which is too short for 16 processes to be replaced.
"""
