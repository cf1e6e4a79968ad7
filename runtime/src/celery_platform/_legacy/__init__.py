"""Reads and repairs the data that previous releases left in the broker, the result backend and the files of a host."""
