---
# In the user's own play, the hosts may be in a group of any name, and the settings may be play variables.
- name: Check the play against the inventory
  celery_platform.stack.join_groups:
    roles: "{{ common_roles }}"
    optional: "{{ common_optional | default(false) }}"
  register: __common_play

- name: Create the groups of the play's roles
  celery_platform.stack.join_groups:
    roles: "{{ common_roles }}"
    optional: "{{ common_optional | default(false) }}"
    host: "{{ __common_member }}"
  loop: "{{ __common_play.hosts | default([]) }}"
  loop_control:
    loop_var: __common_member
  changed_when: false
  no_log: true
