---
# Lets the workers consume a paused queue again.
#   -e resume_queue=<name>
#   -e resume_application=<name>
#   -e resume_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: resume
    __operation_title: Start consuming the queue
