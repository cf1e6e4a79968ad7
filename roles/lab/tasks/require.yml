---
- name: Run {{ __lab_probe | first }}
  ansible.builtin.command:
    argv: "{{ __lab_probe }}"
  register: __lab_probed
  changed_when: false
  # The next task explains the failure.
  failed_when: false
  check_mode: false

- name: Check that this machine can run containers
  ansible.builtin.fail:
    msg: |-
      This machine cannot run the lab's containers: {{ __lab_probed.stderr or __lab_probed.msg }}
      A lab needs root on a Debian machine, in a virtual machine or in a privileged container.
      From here, you can deploy to your own host. In your application's directory, run: celery-stack init --host root@ADDRESS
      In a clone, `make check` and `make test` run the tests that need no lab.
  when: __lab_probed.rc != 0
