"""Reads and repairs the data that previous releases left in the broker and the result backend."""
