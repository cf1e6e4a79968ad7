---
# Where an operation may go on only once all hosts have done its last step. `every_host_lacks` says what the others lack, and what holds
# until then.
- name: Check that no host was skipped
  vars:
    # Also by --limit.
    __left_out: "{{ groups['celery_platform'] | reject('in', ansible_play_hosts) }}"
  ansible.builtin.assert:
    that: __left_out | length == 0
    fail_msg: "{{ __left_out | join(', ') }} did not receive {{ every_host_lacks }}. Run the command again for all hosts."
    quiet: true
  run_once: true
