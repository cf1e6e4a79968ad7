---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: celery_beat}
  tags: [celery_beat, celery_beat_preflight, celery_beat_install]

# site.yml writes the units here, and starts them later with the rest of the revision (roles/celery_app/tasks/activate.yml).
- name: Configure beat
  ansible.builtin.import_tasks: configure.yml
  when:
    - site_in_own_playbook
    - not ansible_check_mode or __celery_app.deployed
  tags: [celery_beat, celery_beat_configure]

- name: Install and start the application in the user's own play
  ansible.builtin.import_tasks: ../../common/tasks/deploy_application.yml
  tags: [celery_beat, celery_beat_configure, celery_beat_start]
