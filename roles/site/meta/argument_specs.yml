---
argument_specs:
  # Not `main`: Ansible would validate it in each play again.
  variables:
    short_description: Shares variables between roles
    description:
      - Loads the defaults and variables of all other roles, so that every role can read their names, ports and users in any play.
      - All roles depend on this role, which has no tasks. An inventory sets only C(site_allow_untested_releases) and C(site_takeover).
        C(site_keep_release) and C(site_abandon_data) apply to one run, and C(make rotate) writes C(site_previous_secrets).
    options:
      site_allow_untested_releases:
        description: >-
          Whether to accept untested operating system releases with a warning. These are Ubuntu 24.04 and, for roles that work with its
          older packages, Ubuntu 22.04.
        type: bool
        default: false
      site_takeover:
        description: >-
          Existing services that a run is allowed to take over although Celery Platform did not set them up: C(redis), C(redis_sentinel),
          C(rabbitmq), C(nginx), C(prometheus), C(alertmanager), C(exporters). Set this per host, for the first run.
        type: list
        elements: str
        default: []
      site_keep_release:
        description: >-
          Whether hosts keep the release that they run (C(make deploy KEEP_RELEASE=yes)). Settings are deployed, but C(celery_app_source) is
          not read and no deploy command runs.
        type: bool
        default: false
      site_abandon_data:
        description: >-
          Applications whose waiting tasks, dead letters and results a run may make unreachable or unreadable (C(make deploy
          ABANDON=orders)). The data is not deleted. Set this for one run, not in the inventory.
        type: list
        elements: str
        default: []
      site_disposable_controller:
        description: >-
          Whether the controller loses its files after the run. New secrets, CA keys and backups must then be saved elsewhere before hosts
          rely on them. True by default in a CI or AWX job.
        type: bool
      site_vault_save_command:
        description: >-
          Arguments of a command that saves an edited vault outside a disposable controller, for example by pushing it. The file's path is
          in the environment variable C(VAULT_FILE). Without a command, the run stops until the file is pushed.
        type: list
        elements: str
        default: []
      site_reuse_secrets:
        description: >-
          Whether a run may bring back passwords and keys that the hosts have replaced or revoked. Set this for one run, not in the
          inventory.
        type: bool
        default: false
      site_previous_secrets:
        description: >-
          Maps each new password to the password that it replaces during a rotation. C(make rotate) adds this variable to the vault and
          removes it afterwards.
        type: dict
        default: {}
      site_roles:
        description: Roles of the host, in the order in which their settings are validated. Computed from the host's groups.
        type: list
        elements: str
      site_certificate_names:
        description: Additional names and addresses that the host's certificate must include. Collected from the host's roles.
        type: list
        elements: str
      site_targets:
        description: Prometheus scrape targets. Collected from the roles of all hosts.
        type: list
        elements: dict
      site_flows:
        description: >-
          Inbound connections that the firewall allows, keyed by the variable that declares them. Collected from the roles of all hosts.
        type: dict
