---
# Deploys the inventory without the command celery-stack. Add your own plays before or after this one.
#   ansible-playbook site.yml --check --diff   # ends with a plan
#   ansible-playbook site.yml                  # ends with a summary
- name: Deploy Celery Platform
  ansible.builtin.import_playbook: celery_platform.stack.site
