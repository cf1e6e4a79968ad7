"""The model of a deployment: everything that the roles derive from the inventory. It does not import Ansible.

`Deployment` has one section per role. docs/explanation/architecture.md explains how tasks and templates read it.
"""
