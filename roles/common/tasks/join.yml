---
# In the user's own play, the hosts may be in a group of any name, and the settings may be play variables.
- name: Check the play against the inventory
  celery_platform.stack.join_groups:
    roles: "{{ common_roles }}"
    optional: "{{ common_optional | default(false) }}"
  register: __common_play

# One host adds all, because the order of a group's hosts must be the same in every run.
- name: Create the groups of the play's roles
  celery_platform.stack.join_groups:
    step: join
    host: "{{ __common_member }}"
    optional: "{{ common_optional | default(false) }}"
  loop: "{{ __common_play.hosts }}"
  loop_control:
    loop_var: __common_member
  run_once: true
  changed_when: false
  no_log: true

- name: Copy the play's settings to the host variables
  celery_platform.stack.join_groups:
    step: publish
  changed_when: false
  no_log: true
