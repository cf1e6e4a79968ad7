---
celery_broker: rabbitmq
lab_two_networks: true
lab_domain: shop.internal
# This machine cannot resolve the names, so the tests' clients verify the addresses.
pki_addresses: "{{ __lab_addresses | default([]) }}"
# Ansible prefers this name to the lab's ansible_user. testinfra does not, and so keeps connecting as root.
ansible_ssh_user: admin
# The tests ask Redis and Sentinel from this machine which host is the master.
firewall_flows:
  - name: tests of Redis
    port: 6379
    from: &tests ["{{ __lab_addresses[0] | default(ansible_host) | regex_replace('[0-9]+$', '1') }}"]
    to: [redis]
  - name: tests of Sentinel
    port: 26379
    from: *tests
    to: [redis_sentinel]
# The receiver of tests/support/host_checks.py.
alertmanager_webhook: http://127.0.0.1:21080/#ntfy
host_checks_webhook: ""
# The tests start the checks themselves. At the default interval, the timer would take CPU time from them.
host_checks_interval: 3600
