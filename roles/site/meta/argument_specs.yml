---
argument_specs:
  # Not `main`: Ansible would validate it in each play again.
  variables:
    short_description: What roles know of each other
    description:
      - The defaults and variables of all other roles, so that each knows the names, ports and users of the others, in every play.
      - It has no tasks. All roles depend on it. An inventory sets only C(site_allow_untested_releases) and C(site_takeover);
        C(make rotate) writes C(site_previous_secrets).
    options:
      site_allow_untested_releases:
        description: >-
          Take hosts with releases that no test has run on, too, with a warning: Ubuntu 24.04 and, for what its packages are not too
          old for, 22.04.
        type: bool
        default: false
      site_takeover:
        description: >-
          Services that a run may take over although they are in use and Celery Platform did not set them up: C(redis),
          C(redis_sentinel), C(rabbitmq), C(nginx), C(prometheus), C(alertmanager), C(exporters). Set it for a host, for the first run.
        type: list
        elements: str
        default: []
      site_previous_secrets:
        description: >-
          While passwords are rotated, the one before each new one, by the new one. C(make rotate) writes it into the vault, and
          removes it.
        type: dict
        default: {}
      site_roles:
        description: The roles of a host, in the order in which their settings are judged. By its groups.
        type: list
        elements: str
      site_certificate_names:
        description: Names and addresses that a host's certificate must hold besides its own. What its roles publish.
        type: list
        elements: str
      site_targets:
        description: What Prometheus collects. What the roles of all hosts publish.
        type: list
        elements: dict
      site_flows:
        description: What the firewall lets in, by the variable that says so. What the roles of all hosts publish.
        type: dict
