---
- name: Run the deploy commands
  ansible.builtin.include_tasks: commands.yml
  vars:
    __celery_app_commands: {kind: deploy, revision: next, list: "{{ celery_app_deploy_commands }}"}
  when:
    - celery_app_deploy_commands | length > 0
    - __celery_app_checked.commands_due | default(false)
    - inventory_hostname == __celery_app.first_host
