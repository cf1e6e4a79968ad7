---
# The first task of a role. The role passes its name in __common_role, and sets its own tags on the import.
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    # The requirements for a team's own certificate depend on the broker, so a broker's role checks the certificate too.
    common_roles: "{{ [__common_role] + (['pki'] if __common_role in ['redis', 'redis_sentinel', 'rabbitmq']
      and 'pki' in group_names and not pki_private_ca | bool else []) }}"
  when: __common_packages is not defined or __common_role not in __probe.roles
  # site.yml sets this tag to `never` when it has done this work for all roles.
  tags: ["{{ __site_covered | default([]) }}"]
