"""The RabbitMQ transport: subclasses of kombu's and py-amqp's classes that add timeouts and work around their defects."""
