---
# A broker admits a new host only after a run has configured it for that host.
- name: Check that the new host reaches the brokers outside the limit
  celery_platform.stack._reach:
    targets: "{{ __firewall.excluded_brokers }}"
    listening: true
  register: __site_reached

- name: Check that the limit includes the hosts that the new host needs
  ansible.builtin.fail:
    msg: |-
      {{ inventory_hostname }} is new, and cannot reach {{ __site_reached.blocked | join('; ') }}.
      The broker's firewall or listen address does not admit it yet, and --limit excludes that host. Nothing was changed.
      Repeat the command without --limit, or with: --limit {{ __site.limit_for_new_hosts }}
  when: __site_reached.blocked | length > 0
