---
argument_specs:
  main:
    short_description: Runs an application and its broker in containers with Compose
    description:
      - Writes a Compose project for Podman or Docker on the controller, builds its images and starts it. Each inventory host becomes a
        Compose service; Ansible does not connect to these hosts.
    options:
      compose_state:
        description: Desired state of the containers. C(absent) also deletes their data.
        type: str
        choices: [started, absent]
        default: started
      compose_monitoring:
        description: Whether to also start Flower, the Celery exporter and Prometheus.
        type: bool
        default: false
      compose_directory:
        description: Directory on the controller for the Compose project. Defaults to C(.lab/compose/) followed by the inventory name.
        type: path
      compose_name:
        description: Compose project name, which is the prefix of container and volume names. Defaults to the application name.
        type: str
      compose_replicas:
        description: Number of containers for each worker.
        type: int
        default: 3
      compose_flower_port:
        description: TCP port on 127.0.0.1 at which Flower is published.
        type: int
        default: 5555
      compose_prometheus_port:
        description: TCP port on 127.0.0.1 at which Prometheus is published.
        type: int
        default: 9090
