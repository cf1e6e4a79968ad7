"""Task execution in a worker: pools, time limits, coroutines, delivery counting and the watchdog.

A task passes through these modules, whose paths are relative to `celery_platform`:

1. Send. `_brokers/publishing.py` limits the sender's wait, `_brokers/routing.py` chooses the queue, and `_serialization/encryption.py`
   encrypts the body.
2. Store. `_brokers/redis/producing.py` or `_brokers/rabbitmq/channel.py` writes the message, and waits for its confirmation.
3. Claim. On Redis, `_brokers/redis/consuming.py` takes a batch of messages, and `_brokers/redis/leases.py` renews their leases.
4. Validate. `_execution/consumer.py` creates a request or a dead letter, and `_execution/request.py` counts the attempt.
5. Admit, if the worker has limits. In the main process, `_resilience/dispatcher.py` gathers the candidates, and `_resilience/order.py`
   chooses among them.
6. Run. In the pool, `_compat/tracer.py` runs the layers around the task's body, from the outside in: `_resilience/retries.py`,
   `_resilience/runs.py`, `_execution/exits.py` and `_execution/coroutines.py`.
7. Store the result. `_results/conditional.py` writes to Redis. `_results/storing.py` orders the states, and postpones
   them during an outage. `_execution/outcome_queue.py` brings them back.
8. Settle. `_execution/verdicts.py` records the outcome, which `_core/outcomes.py` defines. `_dead_letters` stores a failed task before
   the request acknowledges its message.
"""
