"""Task execution in a worker: pools, time limits, coroutines, delivery counting and the watchdog."""
