---
# Beside the host's own configuration of apt, which knows nothing of it: APT_CONFIG names it.
- name: Configure apt's sources
  celery_platform.stack.config_files:
    files:
      # For root alone: proxies and sources may have logins.
      - {path: "{{ site_apt_environment.APT_CONFIG }}", template: apt.conf.j2, mode: "0600", secret: true}
      - {path: "{{ __packages_sources_file }}", content: "{{ __packages_lines | join('\n') }}\n", mode: "0600", secret: true}
      - {path: "{{ __packages_lists }}", state: directory}
      - {path: "{{ __packages_repository }}", state: directory, when: "{{ packages_vendor and __packages_wanted | length > 0 }}"}
  when: site_apt_environment | length > 0

# Before the installation, which may bring unattended-upgrades.
- name: Configure unattended upgrades
  celery_platform.stack.config_files:
    files: "{{ __packages_upgrade_files | selectattr('when') + __packages_stale_files }}"
  when: __packages_upgrade_files | selectattr('when') | length > 0 or __packages_stale_files | length > 0

- name: Copy the vendored packages to the host
  ansible.builtin.unarchive:
    src: "{{ __packages_gathered }}.tar"
    dest: "{{ __packages_repository }}"
    extra_opts: [--no-same-owner]
  throttle: "{{ site_machine_throttle }}"
  when:
    - packages_vendor
    - __packages_wanted | length > 0
    - not ansible_check_mode

# Without these records, the run after an interrupted one could not tell a newly installed service from the host's own.
- name: Create ownership records for installed and adopted services
  celery_platform.stack.config_files:
    files: "{{ __common_probe.ownership.records | celery_platform.stack.entries('path', content='') }}"
  when: __common_probe.ownership.records | default([]) | length > 0

# A service would run with its package's settings: without a password, on all addresses.
- name: Install packages without starting their services
  ansible.builtin.apt:
    name: "{{ __packages_wanted }}"
    install_recommends: false
    update_cache: true
    # What the module knows the age of are the lists of the host's own sources.
    cache_valid_time: "{{ 0 if site_apt_environment else 86400 }}"
    policy_rc_d: 101
    # apt would otherwise resolve a conflict by removing one of the host's packages.
    fail_on_autoremove: true
    lock_timeout: "{{ site_apt_lock_timeout }}"
  # needrestart would restart the host's own services.
  environment: "{{ site_apt_environment | combine({'NEEDRESTART_SUSPEND': '1'}) }}"
  throttle: "{{ site_machine_throttle }}"
  when:
    - __packages_wanted | length > 0
    # Other sources have no lists yet.
    - not ansible_check_mode or site_apt_environment | length == 0
  register: __common_packages

- name: Remove the vendored package files
  celery_platform.stack.config_files:
    files:
      - {path: "{{ __packages_repository }}", state: absent}
  when:
    - packages_vendor
    - __common_packages is changed
