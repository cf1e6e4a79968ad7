---
# The preflight and the packages of the roles in common_roles. site.yml does this once for all roles of a host.
- name: Create the groups of the play's roles
  ansible.builtin.import_tasks: join.yml
  when: not site_in_own_playbook

- name: Read the facts
  celery_platform.stack._facts: {reuse: true}
  register: __site_facts

- name: Check the settings
  ansible.builtin.import_tasks: preflight.yml

- name: Check and store the deployment ID
  celery_platform.stack._deployment:
    step: claim
  become: true
  any_errors_fatal: true
  when: __lock_wanted | default(not check_settings_without_hosts | default(false))

- name: Install the packages
  ansible.builtin.import_role: {name: celery_platform.stack.packages, rolespec_validate: false}
