---
# Runs when the new broker has started, and before any service switches to it. guard_next_revision.yml has read the revisions on one host
# of each application.
- name: Copy the pauses to the new broker
  celery_platform.stack._copy_pauses:
    application: "{{ celery_app_name }}"
    queues: "{{ __celery_app.queue_names }}"
    # If an interrupted run has switched a host already, an operator may have paused a queue in the new broker since.
    resume: "{{ __celery_app.hosts | map('extract', hostvars) | map(attribute='__celery_app_checked.new_revision', default=true) is all }}"
  become: true
  when:
    - __celery_app_checked.new_revision | default(false)
    - hostvars | celery_platform.stack._changes_broker(groups, inventory_hostname, celery_app_name)
