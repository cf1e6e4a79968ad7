---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [dashboards]
  when: __common_packages is not defined or 'dashboards' not in __probe.roles
  tags: [dashboards, dashboards_preflight, dashboards_install, "{{ __site_covered | default([]) }}"]

- name: Install the dashboards
  ansible.builtin.import_tasks: install.yml
  tags: [dashboards, dashboards_install]

- name: Install the dashboards in Grafana
  ansible.builtin.import_tasks: grafana.yml
  when: dashboards_grafana
  tags: [dashboards, dashboards_grafana]
