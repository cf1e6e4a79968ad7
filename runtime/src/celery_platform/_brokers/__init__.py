"""Connects applications to Redis and RabbitMQ: connection options, routing, publishing and the two transports."""
