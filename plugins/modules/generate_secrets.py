"""Documentation of the action plugin `generate_secrets`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: generate_secrets
short_description: Generate or rotate the secrets in an inventory's vault (internal)
description:
  - Runs on the controller. Adds the variables of C(vault.yml.example) that the inventory does not set to C(vault.yml),
    with the example's value, or a random value if it has none.
  - Both files are in the C(group_vars) of a group that contains all hosts of the deployment. A vault that no other environment reads is
    preferred.
  - On a disposable controller, a rotation fails unless C(site_vault_save_command) saves the edited file.
  - An encrypted file stays encrypted under its vault ID. A new file is encrypted if the run has a vault password.
options:
  inventory:
    description: The inventory directory or file. Required without O(sources) and O(vault).
    type: path
  sources:
    description: Further inventory sources of the same environment.
    type: list
    elements: str
  survey:
    description: >-
      Also runs the preflight's checks without hosts, generates the passwords of the deployment's own services that they miss, and makes the
      settings refer to them.
    type: bool
    default: false
  vault:
    description: The file to edit with O(rotation), instead of the inventory's C(vault.yml).
    type: path
  rotation:
    description:
      - Rotates existing secrets instead of adding missing secrets. The result is then hidden from logs.
      - C(begun) replaces passwords, appends a new key to each list of keys, and records the old values in C(site_previous_secrets). It
        changes nothing if a rotation is already under way.
      - C(ended) moves each new key to the front of its list, and removes C(site_previous_secrets).
    type: str
    choices: [begun, ended]
  passwords:
    description: The current values of the passwords that may be rotated. Required with O(rotation=begun).
    type: list
    elements: str
  keys:
    description: The current encryption keys that may be rotated. Required with O(rotation=begun).
    type: list
    elements: str
  names:
    description: Globs of the names of the variables to rotate. Required with O(rotation=begun).
    type: list
    elements: str
author: Celery Platform
"""

RETURN = r"""
missing:
  description: The names of the variables that were added.
  returned: without O(rotation)
  type: list
  elements: str
encrypted:
  description: Whether the vault file is encrypted. Without O(survey), always false if there is no example file.
  returned: without O(rotation)
  type: bool
vault:
  description: The path of the vault file.
  returned: without O(rotation)
  type: str
settings:
  description: The settings that were added to refer to secrets.
  returned: with O(survey)
  type: list
  elements: str
remarks:
  description: Sentences about the edited files, and about the secrets that are still missing.
  returned: with O(survey)
  type: list
  elements: str
under_way:
  description: Whether a rotation had begun before this task.
  returned: with O(rotation)
  type: bool
names:
  description: The names of the secrets that were changed.
  returned: with O(rotation)
  type: list
  elements: str
variables:
  description: The new values, for the rest of the run, which has already loaded the old vault.
  returned: with O(rotation)
  type: dict
"""
