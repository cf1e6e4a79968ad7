---
- name: Install the application's Python
  ansible.builtin.include_tasks:
    file: python.yml
    apply:
      tags: [celery_app, celery_app_release]
  when:
    - __celery_app.lacks_python
    - not ansible_check_mode

- name: Install the release
  ansible.builtin.import_role:
    name: celery_platform.stack.common
    tasks_from: release.yml
  vars:
    common_release:
      path: "{{ __celery_app.release_directory }}"
      archive: "{{ __celery_app.packed.archive | default('') }}"
      group: "{{ celery_app_user }}"
      mode: "0750"
      note: "{{ __celery_app.release_source }}"
      python: "{{ __celery_app.interpreter }}"
      uv: "{{ celery_app_uv }}"
      packages: "{{ __celery_app.packed.build_packages }}"
      environment: "{{ celery_app_build_environment }}"
