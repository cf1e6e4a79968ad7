"""Keeps the imports of released versions working, where a redirect in meta/runtime.yml is not enough. New code does not import these.

A file is here if its module has lost a name, or if 0.2.0 offered it as `ansible.module_utils.<name>`. Ansible ignores a collection's
redirects for that form, so ansible.cfg lists this directory. The imports are absolute because each file loads under both names.
"""
