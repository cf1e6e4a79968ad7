---
__lab_booted: [running, degraded]
# Escape sequences and control characters, except for line feeds.
__lab_terminal_codes: '\x1b\[[0-?]*[ -/]*[@-~]|[\x00-\x09\x0b-\x1f\x7f-\x9f]'
__lab_environment: "{{ lookup('celery_platform.stack._environment') }}"
__lab_location: "{{ lab_inventory | celery_platform.stack._lab_location }}"
__lab_inventory: "{{ __lab_location.path }}"
__lab_connections: "{{ __lab_location.addresses }}"
__lab_connections_header: "# Written by `make deploy` for hosts that run on this machine; not kept in git."
__lab_connections_text: "{{ lookup('ansible.builtin.file', __lab_connections) if __lab_connections is file else '' }}"
# Tools that rewrite YAML drop the header, but keep the path of the lab's key.
__lab_connections_generated: "{{ __lab_connections_header in __lab_connections_text
  or __lab_files ~ '/id_ed25519' in __lab_connections_text }}"
__lab_networks: "{{ [__lab_name] + ([__lab_name ~ '-public'] if lab_two_networks | bool else []) }}"
__lab_is_ubuntu: "{{ lab_release in ['noble', 'resolute'] }}"
__lab_directories: ["{{ __lab_files }}", "{{ lab_directory }}/pip-cache", "{{ lab_directory }}/image"]
__lab_build_script: "{{ lookup('ansible.builtin.file', 'build-image.sh') }}"
