---
# Program that builds images on the controller: podman or docker.
image_engine: "{{ 'podman' if lookup('ansible.builtin.pipe', 'command -v podman || true') else 'docker' }}"
# Image that the application's is built on. Where no registry answers, mmdebstrap makes one with Debian's Python.
image_python_base: docker.io/library/python:3.13-slim
# The same for what is Debian's packages, as on hosts: the brokers of the role compose.
image_debian_base: docker.io/library/debian:trixie-slim
# Folder on the controller that images are built in.
# Two deployments of one application may build at the same time.
image_directory: "{{ celery_app_build_directory }}/image-{{ [celery_app_name, __site_deployment.id | default('')] | select | join('-') }}"
