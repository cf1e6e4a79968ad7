---
# If every host in the groups is new, none has the deployment's ID. With a new ID, the former hosts would keep their beat and their tasks.
- name: Read which inventory has deployed this host
  celery_platform.stack._deployment:
    step: compare
  timeout: 60
  # This inventory had root access to its own hosts, so a host that refuses it belongs to another deployment.
  ignore_errors: true
  ignore_unreachable: true
  register: __site_compared

# A copy of the repository matches too, so the match does not justify removing the services.
- name: Check that no former host is left behind
  ansible.builtin.fail:
    msg: >-
      All hosts in the groups are new, but this inventory has deployed {{ inventory_hostname }}, which may still run services and hold
      tasks. Nothing was changed. Add it to the group celery_platform in {{ inventory_file }} and deploy, which removes its services.
      If it belongs to another deployment, exclude it from this first deploy with --limit.
  any_errors_fatal: true
  when: __site_compared.precedes | default(false)
