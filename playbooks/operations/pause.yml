---
# Stops all workers from consuming a queue, until resume.yml is run.
#   -e pause_queue=<name>
#   -e '{"pause_reason": "<text>"}'
#   -e pause_application=<name>
#   -e pause_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: pause
    __operation_title: Stop consuming the queue
