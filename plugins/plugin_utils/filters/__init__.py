"""Filters that only templates and playbooks call, by topic. filter/index.py registers each module's FilterModule."""
