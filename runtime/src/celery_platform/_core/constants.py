"""DOCSTRING."""

from __future__ import annotations

#: What the names of Celery's tasks and of ours begin with, which no application has.
BUILT_IN_PREFIXES = ("celery.", "celery_platform.")

NO_PICKLE = "pickle is not supported, because anyone who can write to the broker could run arbitrary code"

#: One try at once beyond the first: for a pooled connection that has been closed since its last use.
RETRY_ONCE = {"max_retries": 1, "interval_start": 0.1}


#: See dead_letters.NAME.
DEAD_LETTERS = "dead-letters"
