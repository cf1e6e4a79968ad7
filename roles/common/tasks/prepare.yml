---
# What each role begins with. site.yml has done it for all roles of a host at once.
- name: Create the groups of the play's roles
  ansible.builtin.import_tasks: join.yml
  when: not site_in_own_playbook

- name: Check the settings
  ansible.builtin.import_tasks: preflight.yml

- name: Install the packages
  ansible.builtin.import_role: {name: celery_platform.stack.packages, rolespec_validate: false}
