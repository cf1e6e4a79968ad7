---
- name: Create the application archive
  celery_platform.stack.celery_release:
    source: "{{ __celery_app_source }}"
    repository: "{{ __celery_app_git_parts[0] | default('') }}"
    version: "{{ __celery_app_git_parts[1] | default('HEAD', true) }}"
    requirements: "{{ __celery_app_requirements }}"
    runtime: "{{ __celery_app_runtime_source }}"
    dest: "{{ celery_app_build_directory }}"
    exclude: "{{ celery_app_exclude }}"
    include: "{{ celery_app_include }}"
    python_path: "{{ celery_app_python_path }}"
    extras: "{{ celery_app_lock_extras }}"
    groups: "{{ celery_app_lock_groups }}"
    install: "{{ celery_app_install }}"
    state_paths: "{{ celery_app_state_folders + celery_app_state_files }}"
    state: "{{ site_app_state }}/app"
    group: "{{ celery_app_user }}"
    vendor: "{{ site_python_targets if celery_app_vendor else [] }}"
    environment: "{{ celery_app_build_environment }}"
  delegate_to: localhost
  become: false
  register: __celery_app_pack
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  when:
    - inventory_hostname == site_app_first_host
    - not celery_app_image

- name: Check that all requirements are pinned
  ansible.builtin.assert:
    that: site_app_packed.unpinned | length == 0
    fail_msg: |-
      The requirements of {{ celery_app_name }} are not all pinned: {{ site_app_packed.unpinned[:3] | join(', ') }}
      {%- if site_app_packed.unpinned | length > 3 %} and {{ site_app_packed.unpinned | length - 3 }} more{% endif %}.
          File: {{ __celery_app_source_shown }}/{{ celery_app_requirements }}
          Allowed: name==version on every line, or a constraints file (-c) that pins each package. To generate a pinned file, run:
          {{ '.venv/bin/uv' | celery_platform.stack.commands }} pip compile requirements.txt --output-file pinned.txt
    quiet: true
  when:
    - inventory_hostname == site_app_first_host
    - not celery_app_image
