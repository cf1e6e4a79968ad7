"""The headers with which the limits of 0.3.0 and earlier published a task again. Such messages may still wait in the broker."""

#: The Unix time that a rate limit reserved for the task, and the task's delay. Workers drop both.
DEFERRAL_HEADERS = ("celery_platform_turn", "celery_platform_delay")
