"""Stores dead letters: tasks that failed permanently, and that an operator can inspect and replay.

`_execution/request.py` and `_execution/consumer.py` decide which tasks become dead letters.
"""
