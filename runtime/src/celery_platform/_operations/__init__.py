"""Broker operations behind the command line: reading the status of queues, and moving tasks between brokers."""
