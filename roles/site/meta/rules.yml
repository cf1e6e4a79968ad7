---
# What holds for each host, whatever its roles are.
probes:
  - name: ownership
    module: probe_ownership
    arguments:
      claims: "{{ (__common_probe.roles | default([]) + common_roles) | unique | select('in', __site_claims)
        | map('extract', __site_claims) | flatten }}"
warnings:
  - that: site_release.untested is not defined
    text: "Not tested: hosts with {{ site_release_name }}."
rules:
  - variable: "{{ inventory_hostname }}"
    that: site_release is truthy and (site_allow_untested_releases | bool or site_release.untested is not defined)
    found: site_release_name
    file: hosts.yml
    allowed: >-
      hosts with {{ site_releases | reject('in', __site_untested_releases) | join(' or ') }}; with site_allow_untested_releases: true
      also with {{ __site_untested_releases | join(' or ') }}, which are not tested
  - variable: "{{ inventory_hostname }}"
    that: __site_too_old | length == 0
    found: "site_release_name ~ ' for ' ~ __site_too_old | map(attribute='key') | join(', ')"
    file: hosts.yml
    allowed: "a newer release for these: {{ __site_too_old | map(attribute='value') | unique | join('; ') }}"
  - variable: group celery_alias
    that: site_machine_names | reject('in', groups['celery_alias'] | default([])) | length == 1
    found: site_machine_names
    file: hosts.yml
    allowed: >-
      one name for each address, and in celery_alias further names of a machine, each for a further application. These have the same
      address
  - variable: group celery_alias
    that: "'celery_alias' not in group_names or __site_machine_groups | select('in', group_names) | length == 0"
    found: __site_machine_groups | select('in', group_names)
    file: hosts.yml
    allowed: hosts of celery_worker, celery_beat and celery_producer; whatever else a machine is, is said of its other name
  - variable: celery_app_name
    that: __site_machine_applications | unique | length == __site_machine_applications | length
    found: __site_machine_applications
    allowed: another application for each name of a machine ({{ site_machine_names | join(', ') }})
  - variable: site_takeover
    that: site_takeover | reject('in', __site_takeover_effects) | length == 0
    found: site_takeover | reject('in', __site_takeover_effects)
    allowed: a list of {{ __site_takeover_effects | join(', ') }}
  - variable: "{{ inventory_hostname }}"
    that: __site_refused_takeovers | length == 0
    found: "'services in use that Celery Platform did not set up: ' ~ __site_refused_takeovers | map(attribute='value') | flatten
      | join('; ')"
    file: host_vars/{{ inventory_hostname }}.yml
    allowed: >-
      another host, or site_takeover: [{{ __common_probe.ownership.in_use | join(', ') }}] to take the services over.
      {{ __site_refused_takeovers | map(attribute='key') | map('extract', __site_takeover_effects) | join(' ') }}
  - variable: "{{ inventory_hostname }}"
    that: __common_probe.ownership.foreign | length == 0
    found: __common_probe.ownership.foreign
    file: none, these paths are on the host
    allowed: >-
      a host on which these paths are free. Celery Platform did not write them and would overwrite them. Rename them, or set another
      celery_app_name or celery_app_home if the paths contain it
  - variable: "{{ inventory_hostname }}"
    that: __common_probe.ownership.closed | length == 0
    found: __common_probe.ownership.closed
    file: none, these directories are on the host
    allowed: >-
      directories that the application's account can enter. Celery Platform does not change their permissions; run
      chmod o+x {{ __common_probe.ownership.closed | map('quote') | join(' ') }}
  - variable: "{{ __common_probe.ownership.ports | map(attribute='variable') | first | default('A port') }}"
    that: __common_probe.ownership.ports | length == 0
    found: __common_probe.ownership.ports | map(attribute='description') | first
    allowed: >-
      a port that is free on {{ inventory_hostname }}. Change {{ __common_probe.ownership.ports | map(attribute='variable') | unique
      | join(', ') }}, or stop the other service
