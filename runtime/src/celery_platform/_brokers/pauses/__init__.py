"""Stores in the broker which queues are paused. `_execution/pausing.py` applies the pauses to a worker."""
