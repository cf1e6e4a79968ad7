#!/usr/bin/python
"""Ansible module `pki_foreign_files`: find certificates and keys that the role pki would overwrite but did not create."""

from __future__ import annotations

DOCUMENTATION = r"""
module: pki_foreign_files
short_description: List existing certificates and keys that the private CA did not issue (internal)
description:
  - A certificate belongs to the role if its issuer is a CA that the role created, or one of I(authorities). So does its key.
  - Changes nothing, and needs nothing but Python, because preflight runs before any package is installed.
options:
  ca: {description: File of the trusted CAs., type: path, required: true}
  certificates: {description: Files of certificates., type: list, elements: path, required: true}
  keys: {description: "Files of their keys, in the same order.", type: list, elements: path, required: true}
  authorities: {description: "Certificates of the CAs that sign, or did, in PEM format.", type: list, elements: str, default: []}
author: Celery Platform
"""

RETURN = r"""
paths:
  description: The files that exist and belong to someone else.
  returned: always
  type: list
trusted:
  description: The SHA-256 digests of the public keys in I(ca), the signing CA first. Empty if the role did not write the file.
  returned: always
  type: list
"""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.probes import foreign_certificates


def main() -> None:
    """Run the module."""
    module = AnsibleModule(foreign_certificates.ARGUMENTS, supports_check_mode=True)
    module.exit_json(changed=False, **foreign_certificates.probe(module))


if __name__ == "__main__":
    main()
