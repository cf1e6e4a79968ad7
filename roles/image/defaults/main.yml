---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Container engine that builds images on the controller. Defaults to Podman when it is installed, and otherwise to Docker. Choices: podman,
# docker.
image_engine: "{{ 'podman' if lookup('ansible.builtin.pipe', 'command -v podman || true') else 'docker' }}"
# Base image for the application image. If the registry is unreachable, mmdebstrap builds a replacement with Debian's Python.
image_python_base: docker.io/library/python:3.13-slim
# Base image for the brokers of the compose role, which are installed from Debian packages. If the registry is unreachable, mmdebstrap
# builds a replacement.
image_debian_base: docker.io/library/debian:trixie-slim
# Directory on the controller in which images are built. Defaults to a subdirectory of `celery_app_build_directory` for each application and
# deployment, so that deployments can build at the same time.
image_directory: "{{ celery_app_build_directory }}/image-{{ [celery_app_name, __site_deployment.id | default('')] | select | join('-') }}"
