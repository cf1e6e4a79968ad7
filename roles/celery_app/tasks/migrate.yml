---
- name: Run the deploy commands
  ansible.builtin.command:
    cmd: celery-exec --application {{ celery_app_name }} {{ item }}
    expand_argument_vars: false
  environment:
    CELERY_REVISION: next
  loop: "{{ celery_app_deploy_commands }}"
  changed_when: true
  when:
    - __celery_app_checked.new_release | default(false)
    - inventory_hostname == site_app_first_host
