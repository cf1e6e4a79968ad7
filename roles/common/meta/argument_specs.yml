---
argument_specs:
  main:
    short_description: What several roles do, each once
    description:
      - Task files and templates that other roles use. An inventory has nothing to set here.
    options:
      common_roles:
        description: The roles whose settings are judged and whose packages are installed; given by the role that includes a task file.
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
    short_description: Give the bridge of a Podman network on the controller a fixed MAC address
    options:
      common_network:
        description: Name of the network; given by the role that includes the task file.
        type: str
        required: true
  release:
    short_description: Bring an archive of celery_release to the host and build it
    options:
      common_release:
        description: What is brought, and where it goes; given by the role that includes the task file.
        type: dict
        required: true
        options:
          path: {description: "Folder of the release, beside which others stand.", type: path, required: true}
          archive: {description: The archive on the controller., type: path, required: true}
          group: {description: Group of the folders., type: str, required: true}
          mode: {description: Mode of the folders., type: str, required: true}
          note: {description: "What is known of where it comes from, without secrets.", type: str, required: true}
          environment: {description: Environment variables of pip., type: dict, required: true}
          python: {description: The Python on the host that it is made of., type: str}
          uv: {description: The uv on the host that builds it in place of pip., type: str}
          packages: {description: Debian packages that are there while it is built., type: list, elements: str}
          link: {description: "Link that leads to the release's virtual environment, if the release is used at once.", type: path}
