"""Compares the vhosts, users, policies and queues of a RabbitMQ cluster with the inventory's, and applies the difference.

`applying.converge` lists the steps. The module `rabbitmq_definitions` describes which objects are managed.
"""
