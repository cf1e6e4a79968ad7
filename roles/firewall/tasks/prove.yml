---
- name: Check the paths to the brokers
  celery_platform.stack._reach:
    targets: "{{ __firewall.brokers }}"
  register: __firewall_reached
  # keep.yml reports rules that block SSH.
  ignore_unreachable: true

- name: Check that no broker is blocked
  ansible.builtin.fail:
    msg: |-
      The new firewall rules were not kept, and roll back within {{ firewall_rollback_seconds }} seconds.
      {% for host, paths in __firewall_blocked %}
      {{ host }} cannot reach {{ paths | join('; ') }}.
      {% endfor %}
      Set each host's site_internal_address to the address that it connects from.
      If that is already correct, check firewall_extra_rules and your provider's firewall.
  vars:
    __firewall_blocked: "{{ ansible_play_batch
      | zip(ansible_play_batch | map('extract', hostvars) | map(attribute='__firewall_reached.blocked', default=[])) | selectattr(1) }}"
  when: __firewall_blocked | length > 0
  run_once: true
