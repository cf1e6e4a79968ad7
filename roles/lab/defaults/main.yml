---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Desired state of the lab hosts. `saved` takes a snapshot of the hosts, and `restored` resets them to the latest snapshot. Choices:
# started, absent, saved, restored.
lab_state: started
# Release of the lab hosts: Debian 12 (bookworm) or 13 (trixie), or, untested, Ubuntu 24.04 (noble) or 26.04 (resolute). Defaults to the
# LAB_RELEASE environment variable, or else trixie. Choices: bookworm, trixie, noble, resolute.
lab_release: "{{ lookup('ansible.builtin.env', 'LAB_RELEASE') | default('trixie', true) }}"
# Whether the lab can contain hosts of different Debian releases, for example to rehearse a Debian upgrade.
lab_mixed: false
# Whether the hosts have separate networks for SSH and for `site_internal_address`. Set it before the lab is created.
lab_two_networks: false
# If set, the inventory knows the hosts by the DNS names `<host>.<domain>` instead of their addresses. Only the lab's hosts can resolve
# them. Set it before the lab is created.
lab_domain: ""
# If set, the lab's first host runs a disposable PostgreSQL on 127.0.0.1, with the database `lab` and the superuser `lab`, who has this
# password.
lab_postgresql_password: ""
# Extensions to create in that database, such as `postgis`, or `vector` on Debian 13. Any other that PostgreSQL lacks comes from the package
# `postgresql-<version>-<name>`.
lab_postgresql_extensions: []
# Base image for the lab hosts. If the registry is unreachable, mmdebstrap builds a replacement.
lab_base_image: "docker.io/library/{{ 'ubuntu:' ~ lab_release if lab_release in ['noble', 'resolute']
  else 'debian:' ~ lab_release ~ '-slim' }}"
# Debian packages that are downloaded once into the host image, instead of by each host. Defaults to `rabbitmq-server` if several hosts run
# RabbitMQ, and otherwise to none. Only RabbitMQ is large enough to justify the additional image.
lab_preloaded_packages: "{{ ['rabbitmq-server'] if ['rabbitmq'] | celery_platform.stack.machines(groups) | length > 1 else [] }}"
# Whether the lab hosts can run containers. Enabled by default if any host has `celery_app_runtime` set to `container` when the hosts are
# created. Each host then gets an additional capability and its own container storage.
lab_nested: "{{ groups | celery_platform.stack.assigned_hosts | map('extract', hostvars)
  | selectattr('celery_app_runtime', 'defined') | selectattr('celery_app_runtime', 'equalto', 'container') | length > 0 }}"
# Directory on the controller for the lab's state: its SSH key, known hosts and pip's cache. Defaults to `.lab` in the checkout.
lab_directory: "{{ '.lab' | celery_platform.stack.output_path }}"
# Directory of the lab's inventory, or its file if environments share the directory. This path identifies the lab.
lab_inventory: "{{ lookup('celery_platform.stack._environment').path }}"
# Last octet of the host's address in the lab network, 2 to 254. Set this per host.
# lab_host_number:
