"""The registry of all patches. `make docs` generates docs/reference/patches.md from it.

Add a patch only where the library offers no signal, bootstep or subclass (see `_compat/extensions.py`).

1. Declare it here with its target, its reason, the versions that need it, and the upstream issue.
2. Call its `apply` method in the feature's `install` function. If it must be applied later, call `require` there instead.
3. If it works around a defect, set `bug=True` and add a reproduction to runtime/tests/upstream.
4. Run `make docs`.

runtime/tests/integration/test_patches.py starts a worker, and fails if a library's class or module has changed without an entry.
"""

from __future__ import annotations

from celery_platform._core.patching import Patch

# --- Configuration ---

TASK_BIND = Patch(
    "celery.app.task:Task.bind",
    "Celery copies settings to a task when it is first used. Unless the copies are marked, they look like the task's own options, and a "
    "task that is bound during import ignores the deployment's settings.",
)
CONTROL_MAILBOX = Patch(
    "celery.app.control:Control.mailbox",
    "The mailbox must be changed without creating it. Reading `app.control` while the application is being configured can deadlock.",
)
PRODUCER_SIGNAL = Patch(
    "celery.app.base:Celery.on_after_configure",
    "Configures a producer as soon as its own configuration is read. Celery only logs the errors of a signal receiver, but invalid "
    "settings must reach the sender.",
    per_instance=True,
)
PRODUCER_CONF = Patch(
    "celery.app.base:Celery._conf",
    "Makes other threads wait while a producer is being configured. They would otherwise connect to the application's own broker.",
    per_instance=True,
)
URL_VARIABLES = Patch(
    "celery.app.base:Celery.conf",
    "Celery prefers variables such as `CELERY_BROKER_URL` to its configuration, even if the application sets them after it was configured.",
    per_instance=True,
)
DEFAULT_LOADER = Patch(
    "celery.app.base:Celery._get_default_loader",
    "A worker exports `CELERY_LOADER` for the subprocesses of its tasks, and must not use that loader itself.",
)
BACKEND_CLASS = Patch(
    "celery.app.backends:by_name",
    "Extends whichever result backend class the application uses. `override_backends` can only replace a class by another. A "
    "producer is also configured here, because Celery reads `CELERY_RESULT_BACKEND` before it loads the configuration.",
)
DJANGO_SETUP = Patch(
    "celery.fixups.django:DjangoWorkerFixup.django_setup",
    "Django is set up earlier, so that commands can read results. A second call would reset the loggers, or hide the first call's error.",
    per_instance=True,
)
NEW_BACKEND = Patch(
    "celery.app.base:Celery._get_backend",
    "Each thread or greenlet gets a result backend, whose Redis connections outlast it. The next thread takes over that backend. A "
    "command also sets up Django here, if the backend may need it.",
    per_instance=True,
)

# --- Publishing ---

SEND_TASK = Patch(
    "celery.app.base:Celery.send_task",
    "Adds the layers of the sender. The signal `before_task_publish` comes after routing, and cannot change the options. A patch of "
    "the class redirects tasks while the application is imported.",
    per_instance=True,
)
ACQUIRE_PRODUCER = Patch(
    "celery.app.base:Celery.producer_or_acquire",
    "A group takes its producer before it calls `send_task`, and would wait for a pooled connection beyond the publish timeout. "
    "A large group would also keep that connection from other senders.",
    per_instance=True,
)
BROKER_CONNECTION = Patch(
    "kombu.connection:Connection.__init__",
    "Celery gives a connection to any URL the application's transport options and TLS settings. Another service's broker must not get "
    "the deployment's key prefix, passwords or certificate.",
)

# --- Task execution ---

BUILD_TRACER = Patch(
    "celery.app.trace:build_tracer",
    "Runs retries, circuit breakers, rate limits and coroutines around the body of a task. Celery has no hook there, and replacing `run` "
    "would be visible to the application. It is replaced only if an add-on, such as Sentry, wraps it too.",
    imported_by=("celery.worker.consumer.consumer",),
)
ERRBACK_CALL = Patch("celery.canvas:Signature.__call__", "Awaits an `async def` errback. Celery calls it and discards the coroutine.")
UNAWAITED_COROUTINE = Patch(
    "warnings:_warn_unawaited_coroutine",
    "Fails an `async def` task whose base class or decorator discards the coroutine. Celery would report a success.",
)
TASK_STACK = Patch(
    "celery._state:_task_stack",
    "Lets a coroutine see `current_task` and `self.request` from the thread or greenlet of its event loop.",
    per_instance=True,
)
PARENT_DEATH_SIGNAL = Patch(
    "celery.platforms:_set_pdeathsig",
    "Makes the same system call with ctypes. If cffi is installed, as it is with cryptography, billiard imports and runs a C parser in "
    "every new pool process, which takes megabytes of private memory.",
)
SEMAPHORE_RELEASE = Patch(
    "celery.worker.worker:WorkController._quick_release",
    "A prefork worker starts the next task from within the call that discards an expired or revoked task. A few hundred such tasks in a "
    "row end it with `RecursionError`.",
    bug=True,
    per_instance=True,
)
RESULT_RETRY = Patch(
    "celery.backends.base:Backend.exception_safe_to_retry",
    "Retries storing a result during a failover, but only on the backend object of a running task. The consumer must not wait.",
    per_instance=True,
)

# --- The gevent pool ---

GEVENT_POLLER = Patch(
    "kombu.utils.eventio:_get_poller",
    "Under gevent, kombu polls with `select()`, which fails for file descriptors above 1023.",
)
GEVENT_PIDBOX = Patch(
    "celery.worker.pidbox:gPidbox",
    "With the event loop, remote control needs no greenlet and connection of its own. That connection is never reopened.",
)
GEVENT_DISPATCH = Patch(
    "celery.worker.components:Pool.process_task",
    "Queues tasks while the gevent pool is full. Celery would block the event loop until a greenlet is free.",
    per_instance=True,
)

# --- Redis ---

REDIS_READ_RESPONSE = Patch(
    "redis.connection:AbstractConnection.read_response",
    "After a failover behind one endpoint, open connections stay with the demoted primary. redis-py reconnects on READONLY only with "
    "Sentinel, so the error ends workers and fails tasks.",
    bug=True,
    upstream="https://github.com/celery/celery/issues/7946",
)
REDIS_COMMAND = Patch(
    "redis.client:Redis._send_command_parse_response",
    "A full Redis refuses the writes that workers need to drain it, such as dead letters, chord counters and beat's lock.",
)
REDIS_TRANSACTION = Patch(
    "redis.client:Pipeline._execute_transaction",
    "A full Redis refuses every transaction, so no worker can start, no result is stored, and `celery purge` deletes nothing.",
)
REDIS_PIPELINE = Patch(
    "redis.client:Pipeline._execute_pipeline",
    "A full Redis refuses retries, the next task of a chain, and remote control replies.",
)
REDIS_SCRIPT = Patch(
    "redis.commands.core:Script.__call__",
    "Repeating a script of kombu or Celery on a full Redis needs its source, but the refused command has only its hash.",
)
REDIS_CONNECT = Patch(
    "kombu.transport.redis:Transport.establish_connection",
    "Fails while the endpoint still leads to a replica, so that kombu backs off before it reconnects.",
)
REDIS_TLS = Patch(
    "redis.connection:SSLConnection._connect",
    "redis-py always trusts the system's CAs as well as a CA file. The deployment's own servers are verified against its CA alone.",
)
REDIS_ASYNC_TLS = Patch("redis.asyncio.connection:RedisSSLContext.get", "Does the same for the asynchronous client, which Flower uses.")
REDIS_BUSY = Patch(
    "redis._parsers.base:BaseParser.EXCEPTION_CLASSES",
    "redis-py treats LOADING as a temporary error, but not BUSY (a long script) or MISCONF (a full disk). Either ends every worker.",
    bug=True,
    upstream="https://github.com/redis/redis-py/issues/940",
)
REDIS_DEADLINES = Patch(
    "kombu.transport.redis:Channel._create_client",
    "With `redis_transport: kombu`, socket timeouts would outlast the publish timeout.",
)
REDIS_READ_PREFIX = Patch(
    "kombu.transport.redis:GlobalKeyPrefixMixin._prefix_args",
    "kombu omits the key prefix from EXISTS, LRANGE and other reads, so a queue that has tasks appears to be missing or empty.",
    bug=True,
)
REDIS_PRIORITY = Patch(
    "kombu.transport.redis:Channel.priority",
    "kombu reads only the lists in `priority_steps`, so changing that option strands the tasks in the other lists.",
    bug=True,
    per_instance=True,
)

# --- RabbitMQ ---

AMQP_PROPERTIES = Patch(
    "amqp.serialization:PROPERTY_CLASSES",
    "A message with deeply nested headers or an impossible timestamp raises in the frame reader. It ends every worker that receives it.",
    bug=True,
)
DELAY_DECLARATION = Patch(
    "celery.worker.consumer.delayed_delivery:DelayedDelivery._validate_broker_urls",
    "Celery declares the delay queues on every node, and retries a node that is down. A worker then takes up to a minute to start.",
    bug=True,
)

# --- Untrusted messages ---

MESSAGE_PREPARE = Patch(
    "kombu.messaging:Producer._prepare",
    "Refuses a task that workers would not read. Only here are its final headers and its size before compression known.",
)
MESSAGE_DECOMPRESS = Patch(
    "kombu.message:decompress",
    "kombu decompresses a message without a size limit. 1,364 bytes of bzip2 took 1.4 GB in a worker.",
    bug=True,
)
CONTENT_DECODE = Patch(
    "kombu.serialization:_decode",
    "kombu accepts any Python codec as a content encoding, including `bz2` and `zlib`, which also decompress without a limit.",
    bug=True,
)
GOSSIP_CONSUMERS = Patch(
    "celery.worker.consumer.gossip:Gossip.get_consumers",
    "A malformed event ends a worker that uses gossip.",
    bug=True,
)
EVENT_CONSUMERS = Patch(
    "celery.events.receiver:EventReceiver.get_consumers",
    "A malformed event ends the receiver. Flower creates this class directly, so `app.events.receiver_cls` has no effect.",
    bug=True,
)
CONTROL_BROADCAST = Patch(
    "celery.app.control:Control.broadcast",
    "Stores a revoke in the broker before it is sent. `control_cls` comes too late if `app.control` is what configures a producer.",
)

# --- Beat ---

SCHEDULER_TICK = Patch(
    "celery.beat:Scheduler.tick",
    "Adds a layer each for outages, the watchdog, the `beat-tick` event and beat's report. Beat has no signal for a tick.",
    per_instance=True,
)
PERIODIC_TASK_SAVE = Patch(
    "django.db.models:Model.save",
    "django-celery-beat disables an expired or one-off entry by saving its own copy of the whole row, which undoes an edit or a deletion.",
    per_instance=True,
)
CRONTAB_ESTIMATE = Patch(
    "celery.schedules:crontab.remaining_estimate",
    "When daylight saving time ends, nothing runs in the repeated hour. When it begins, a run just after the gap can be skipped.",
    bug=True,
    upstream="https://github.com/celery/celery/issues/10107",
)
REDBEAT_DUE_AT = Patch(
    "redbeat.schedulers:RedBeatSchedulerEntry.due_at",
    "RedBeat adds elapsed seconds to a local time, so an entry is due an hour early or late when the clocks change.",
    bug=True,
)
REDBEAT_ENCODER = Patch(
    "redbeat.decoder:RedBeatJSONEncoder.default",
    "RedBeat does not store `fold`, so it confuses the two occurrences of a time in the repeated hour.",
    bug=True,
)
REDBEAT_ENCODE_ENTRY = Patch(
    "redbeat.decoder:RedBeatJSONEncoder.encode",
    "Encrypts the arguments of an entry. RedBeat has no setting for its serializer.",
)
REDBEAT_DECODE_ENTRY = Patch(
    "redbeat.decoder:RedBeatJSONDecoder.decode",
    "Decrypts the arguments of an entry.",
)
REDBEAT_CLIENT = Patch(
    "redbeat.schedulers:RetryingConnection",
    "Names the missing setting when Redis denies a producer access to RedBeat's entries. RedBeat has no hook for its client.",
)

# --- Logs and alerts ---

LOGGER_HANDLE = Patch("logging:Logger.handle", "An exception in a logger's filter would fail the task, or prevent its acknowledgement.")
HANDLER_HANDLE = Patch("logging:Handler.handle", "An exception in a handler or its filter would do the same, and skip the other handlers.")
CALL_HANDLERS = Patch(
    "logging:Logger.callHandlers",
    "Copies a record to the log file if the application's own handlers did not. A handler for that would disable `logging.basicConfig`, "
    "and a later `dictConfig` would remove it.",
)
STREAM_EMIT = Patch("logging:StreamHandler.emit", "Captures a handler's output, so that a copy reveals no more than the handler did.")
LOG_HANDLER = Patch(
    "logging:Logger.handlers",
    "Makes Celery's handler write to the journal as well. A second handler would miss filters and formatters that are set later.",
    per_instance=True,
)
FORMAT_RECORD = Patch(
    "logging:Formatter.format", "Masks secrets in a traceback. Setting `exc_text` in advance would skip the application's own redaction."
)
FORMAT_EXCEPTION = Patch("logging:Formatter.formatException", "Does the same for formatters that replace `format`, as JSON formatters do.")
TASK_RETRY = Patch(
    "celery.app.task:Task.retry",
    "When a task's retries are used up, Celery's error quotes its arguments. They would reach logs, events and alerts. Celery also "
    "stores the state RETRY only after it has sent the retry, when it can replace the result of the next run.",
)
REDIS_PIPELINE_ERROR = Patch(
    "redis.client:Pipeline.annotate_exception",
    "redis-py's error quotes a refused command, with the message or the result that it stores. Only the command's name and key are kept.",
)
PROCESS_DOWN = Patch(
    "celery.concurrency.asynpool:AsynPool.on_process_down",
    "Sends an alert when a pool process dies. Celery has no signal for that in the main process.",
    per_instance=True,
)

# --- Older versions of Celery and kombu ---

INTERVAL_ESTIMATE = Patch(
    "celery.schedules:schedule.remaining_estimate",
    "An interval is added to a local time, so it is an hour off when the clocks change.",
    bug=True,
    before="celery 5.7",
)
TIMER_CLEAR = Patch(
    "kombu.asynchronous.timer:Timer.clear",
    "When the broker connection is lost, the worker clears its timer, including the time limits of running tasks.",
    bug=True,
    before="celery 5.7",
    upstream="https://github.com/celery/celery/issues/7844",
)
RESULT_CANCEL = Patch(
    "celery.backends.redis:ResultConsumer.cancel_for",
    "A result that is garbage collected unsubscribes at once, even during another command on that connection. With redis-py 5.3, the "
    "thread then waits for a lock that it holds itself.",
    bug=True,
    before="celery 5.7",
    upstream="https://github.com/celery/celery/issues/10477",
)
RESULT_SUBSCRIBE = Patch(
    "celery.backends.redis:ResultConsumer.consume_from", "Sends the postponed unsubscribe commands first.", before="celery 5.7"
)
RESULT_DRAIN = Patch(
    "celery.backends.redis:ResultConsumer.drain_events", "Sends the postponed unsubscribe commands first.", before="celery 5.7"
)
GROUP_ORDER = Patch(
    "celery.canvas:group._apply_tasks",
    "If a group or a chord replaces a member of a chord, all its tasks get that member's index, and Redis returns their results unordered.",
    bug=True,
    before="celery 5.6",
)
PENDING_CHILDREN = Patch(
    "celery.events.state:State._add_pending_task_child",
    "A monitor keeps an entry for every parent task that it never sees, so its memory grows without a limit.",
    bug=True,
    before="celery 5.7",
    upstream="https://github.com/celery/celery/pull/10534",
)
HUB_WAKE_UP = Patch(
    "kombu.asynchronous.hub:Hub.call_soon",
    "The event loop sleeps for a second or more although another thread has an acknowledgement for it.",
    bug=True,
    before="kombu 5.7",
    per_instance=True,
)
REDIS_KEY_PREFIX = Patch(
    "kombu.transport.redis:GlobalKeyPrefixMixin.PREFIXED_SIMPLE_COMMANDS",
    "Adds the key prefix to PEXPIRE and ZRANGE, which these versions do not use themselves.",
    before="kombu 5.7",
)
QUORUM_QOS = Patch(
    "kombu.transport.pyamqp:Transport.qos_semantics_matches_spec",
    "Quorum queues reject the channel-wide prefetch limit that Celery sets otherwise.",
    before="celery 5.5",
)
DELAYED_SEND = Patch(
    "celery.app.amqp:AMQP.send_task_message",
    "Routes a countdown through RabbitMQ's delay queues, as Celery 5.5 does.",
    before="celery 5.5",
    per_instance=True,
)

#: All patches by name.
REGISTRY = {name: value for name, value in globals().items() if isinstance(value, Patch)}
