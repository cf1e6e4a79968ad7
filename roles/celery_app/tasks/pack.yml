---
- name: Copy the running release for new hosts
  ansible.builtin.include_tasks:
    file: fetch.yml
    apply:
      tags: [always]
  when: __celery_app.joins and inventory_hostname == __celery_app.builder and not __celery_app.in_container

- name: Create the application archive
  celery_platform.stack.celery_release:
    source: "{{ __celery_app_source }}"
    repository: "{{ __celery_app.git.repository }}"
    version: "{{ __celery_app.git.version }}"
    copy: "{{ {'archive': __celery_app.copied_archive, 'id': __celery_app.fleet_release.id} if __celery_app.joins else omit }}"
    subdirectory: "{{ __celery_app.subdirectory }}"
    requirements: "{{ __celery_app_requirements }}"
    package: "{{ celery_app_source | celery_platform.stack._packaged_source(__pins, __interpreters) if __is_package else omit }}"
    runtime: "{{ __site.runtime_source }}"
    dest: "{{ celery_app_build_directory }}"
    exclude: "{{ celery_app_exclude }}"
    include: "{{ celery_app_include }}"
    private: "{{ ansible_inventory_sources | celery_platform.stack._private_paths }}"
    build_commands: "{{ celery_app_build_commands }}"
    python_path: "{{ celery_app_python_path }}"
    extras: "{{ celery_app_lock_extras }}"
    groups: "{{ celery_app_lock_groups }}"
    member: "{{ celery_app_lock_member }}"
    install: "{{ celery_app_install }}"
    state_paths: "{{ celery_app_state_folders + celery_app_state_files }}"
    state: "{{ __celery_app.state }}/app"
    group: "{{ celery_app_user }}"
    build_id: "{{ celery_app_build_id }}"
    build_packages: "{{ celery_app_build_packages }}"
    vendor: "{{ __celery_app.python_targets if celery_app_vendor else [] }}"
    environment: "{{ celery_app_build_environment }}"
  register: __celery_app_pack
  vars:
    __is_package: "{{ (celery_app_source | string | celery_platform.stack.application_source).requirements | length > 0 }}"
    # The project's own requirements.txt lists the controller's packages.
    __pins: "{{ (__own_pins if celery_app_requirements == 'requirements.txt' else celery_app_requirements)
      | celery_platform.stack.project_path }}"
    __own_pins: "{{ inventory_dir | default('.', true) }}/{{ celery_app_name }}-pins.txt"
    __interpreters: "{{ image_python_base if __celery_app.in_image
      else 'python:' ~ celery_app_python if __celery_app.python_directory else __celery_app.host_pythons }}"
  when:
    - inventory_hostname == __celery_app.builder
    - __celery_app.has_archive

- name: Check that all requirements are pinned
  ansible.builtin.assert:
    that: __celery_app.packed.unpinned | length == 0
    fail_msg: |-
      The requirements of {{ celery_app_name }} are not all pinned: {{ __celery_app.packed.unpinned[:3] | join(', ') }}
      {%- if __celery_app.packed.unpinned | length > 3 %} and {{ __celery_app.packed.unpinned | length - 3 }} more{% endif %}.
          File: {{ __celery_app.source_shown }}/{{ celery_app_requirements }}
          Allowed: name==version on every line, or a constraints file (-c) that pins each package. To generate a pinned file, run:
          {{ ansible_playbook_python }} -m uv pip compile requirements.txt --output-file pinned.txt
          {{- ' --python-version ' ~ __celery_app.python_version if __celery_app.python_version else '' }}
    quiet: true
  when:
    - inventory_hostname == __celery_app.builder
    - __celery_app.has_archive

- name: Check the Python version that the application requires
  celery_platform.stack.check_python:
    required: "{{ __celery_app.packed.required_python }}"
    source: "{{ __celery_app.source_shown }}"
    python: "{{ celery_app_python }}"
    version: "{{ __celery_app.python_version }}"
    image: "{{ image_python_base if __celery_app.in_image else '' }}"
    # With auto, pip may build any release.
    uses_uv: "{{ celery_app_uv not in ['auto', ''] and not __celery_app.in_image }}"
    ignores_requires_python: "{{ celery_app_build_environment.PIP_IGNORE_REQUIRES_PYTHON | default('') | string | lower
      in ['1', 'on', 't', 'true', 'y', 'yes'] }}"
    can_compile: "{{ (celery_app_build_packages + celery_app_packages | select('in', ['build-essential', 'g++', 'gcc'])) | length > 0
      or (not __celery_app.in_image and '/usr/bin/cc' in __probe.paths | default([])) }}"
    deployed: "{{ celery_app_home ~ '/releases' in __probe.paths | default([]) }}"
  when:
    - __celery_app.has_archive
    - __celery_app.in_image or not check_settings_without_hosts | default(false)

# A Python that cannot be downloaded, or that would not work, must stop the run before a host changes.
- name: Check the Python that the host will get
  ansible.builtin.include_tasks:
    file: python_archive.yml
    apply:
      tags: [always]
  when:
    - not check_settings_without_hosts | default(false)
    - __celery_app.lacks_python
