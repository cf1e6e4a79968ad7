---
argument_specs:
  main:
    short_description: Builds the application's container image on the controller
    description:
      - Builds one image for all services of the application, from the same release that hosts receive. The compose role runs the image on
        the controller. The celery_app role copies it to hosts whose C(celery_app_runtime) is C(container).
    options:
      image_engine:
        description: >-
          Container engine that builds images on the controller. Defaults to Podman when it is installed, and otherwise to Docker.
        type: str
        choices: [podman, docker]
      image_python_base:
        description: >-
          Base image for the application image. If the registry is unreachable, mmdebstrap builds a replacement with Debian's Python.
        type: str
        default: docker.io/library/python:3.13-slim
      image_debian_base:
        description: >-
          Base image for the brokers of the compose role, which are installed from Debian packages. If the registry is unreachable,
          mmdebstrap builds a replacement.
        type: str
        default: docker.io/library/debian:trixie-slim
      image_directory:
        description: >-
          Directory on the controller in which images are built. Defaults to a subdirectory of C(celery_app_build_directory) for each
          application and deployment, so that deployments can build at the same time.
        type: path
