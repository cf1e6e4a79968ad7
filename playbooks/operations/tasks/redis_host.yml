---
# Ansible skips a play without hosts and reports success.
- name: Check that the run includes a Redis host
  ansible.builtin.assert:
    that: groups['redis'] | default([]) | select('in', ansible_play_hosts) | length > 0
    fail_msg: >-
      Nothing was done, because {{ '--limit excludes every host in the group redis' if groups['redis'] | default([])
      else 'the group redis has no hosts. For an external Redis, use the backups of its provider' }}.
    quiet: true
  run_once: true
