---
argument_specs:
  main:
    short_description: Provides shared tasks and templates
    description:
      - Contains task files and templates that other roles include. It has no variables to set in an inventory.
    options:
      common_roles:
        description: Roles whose settings are validated and whose packages are installed. Set by the including role.
        type: list
        elements: str
        required: true
  account:
    short_description: Create a system account and its group, unless they exist
    options:
      common_account:
        description: Name of the account, which the including role claims in C(roles/site/vars/main/ownership.yml).
        type: str
        required: true
  pin_bridge:
    short_description: Assign a fixed MAC address to the bridge of a Podman network on the controller
    options:
      common_network:
        description: Name of the Podman network. Set by the including role.
        type: str
        required: true
  release:
    short_description: Copy an archive made by celery_release to the host and build the release
    options:
      common_release:
        description: The release to install and its destination. Set by the including role.
        type: dict
        required: true
        options:
          path: {description: Directory of the release. Its parent directory holds the other releases., type: path, required: true}
          archive: {description: Path of the archive on the controller., type: path, required: true}
          group: {description: Group that owns the directories., type: str, required: true}
          mode: {description: File mode of the directories., type: str, required: true}
          note: {description: Information about the origin of the release. Must not contain secrets., type: str, required: true}
          environment: {description: Environment variables for pip., type: dict, required: true}
          python: {description: Python interpreter on the host that creates the virtual environment., type: str}
          uv: {description: The installer. It takes the values of C(celery_app_uv) and defaults to pip., type: str}
          packages: {description: Debian packages to install for the duration of the build., type: list, elements: str}
          link: {description: Symlink to point at the virtual environment if the release is activated immediately., type: path}
