"""The atomic Redis transport: kombu's transport with atomic claims, leases, scheduled tasks and replica confirmation.

It uses kombu's lists, records and acknowledgements, so workers and producers on kombu's transport can share the broker.
For measurements, run scripts/bench/redis_transport.py.
"""
