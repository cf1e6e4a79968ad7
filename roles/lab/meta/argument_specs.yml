---
argument_specs:
  main:
    short_description: Starts and stops Debian hosts with systemd in Podman
    description:
      - Starts the hosts of the inventory group C(lab) as containers on the controller, for C(make deploy) and the tests. Do not use a lab
        in production.
    options:
      lab_state:
        description: >-
          Desired state of the lab hosts. C(saved) takes a snapshot of the hosts, and C(restored) resets them to the latest snapshot.
        type: str
        choices: [started, absent, saved, restored]
        default: started
      lab_release:
        description: >-
          Release of the lab hosts: Debian 12 (bookworm) or 13 (trixie), or, untested, Ubuntu 24.04 (noble) or 26.04 (resolute). Defaults to
          the LAB_RELEASE environment variable, or else trixie.
        type: str
        choices: [bookworm, trixie, noble, resolute]
      lab_host_number:
        description: Last octet of the host's address in the lab network, 2 to 254. Set this per host.
        type: int
      lab_two_networks:
        description: Whether the hosts have separate networks for SSH and for C(site_internal_address). Set it before the lab is created.
        type: bool
        default: false
      lab_domain:
        description: >-
          If set, the inventory knows the hosts by the DNS names C(<host>.<domain>) instead of their addresses. Only the lab's hosts can
          resolve them. Set it before the lab is created.
        type: str
        default: ""
      lab_mixed:
        description: Whether the lab can contain hosts of different Debian releases, for example to rehearse a Debian upgrade.
        type: bool
        default: false
      lab_postgresql_password:
        description: >-
          If set, the lab's first host runs a disposable PostgreSQL on 127.0.0.1, with the database C(lab) and the superuser C(lab), who
          has this password.
        type: str
        default: ""
        no_log: true
      lab_postgresql_extensions:
        description: >-
          Extensions to create in that database, such as C(postgis), or C(vector) on Debian 13. Any other that PostgreSQL lacks comes from
          the package C(postgresql-<version>-<name>).
        type: list
        elements: str
        default: []
      lab_base_image:
        description: Base image for the lab hosts. If the registry is unreachable, mmdebstrap builds a replacement.
        type: str
      lab_preloaded_packages:
        description: >-
          Debian packages that are downloaded once into the host image, instead of by each host. Defaults to C(rabbitmq-server) if several
          hosts run RabbitMQ, and otherwise to none. Only RabbitMQ is large enough to justify the additional image.
        type: list
        elements: str
      lab_nested:
        description: >-
          Whether the lab hosts can run containers. Enabled by default if any host has C(celery_app_runtime) set to C(container) when the
          hosts are created. Each host then gets an additional capability and its own container storage.
        type: bool
      lab_directory:
        description: >-
          Directory on the controller for the lab's state: its SSH key, known hosts and pip's cache. Defaults to C(.lab) in the checkout.
        type: path
      lab_inventory:
        description: Directory of the lab's inventory, or its file if environments share the directory. This path identifies the lab.
        type: path
