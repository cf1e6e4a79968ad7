---
# For operations that can do their work without every host. An unreachable host is reported, and does not affect the exit code.
- name: Check which hosts are reachable
  celery_platform.stack._deployment:
    step: reach
  register: __site_reached

- name: Check that enough hosts are reachable
  ansible.builtin.assert:
    that: __peers | map('extract', hostvars, '__site_reached') | selectattr('reachable') | length > 0
    fail_msg: "This operation needs one of these hosts, but none is reachable: {{ __peers | join(', ') }}."
    quiet: true
  vars:
    __peers: "{{ __site_alternatives | default(ansible_play_hosts_all) | select('in', ansible_play_hosts_all) }}"
  when: not __site_reached.reachable

- name: Remove unreachable hosts from the play
  ansible.builtin.meta: end_host
  when: not __site_reached.reachable
