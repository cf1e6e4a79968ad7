---
- name: Create the Python archive
  celery_platform.stack._python_archive:
    version: "{{ __celery_app.python_version }}"
    architecture: "{{ __site.facts.architecture }}"
    prefix: "{{ __celery_app.python_directory }}"
    dest: "{{ celery_app_build_directory }}"
    mirror: "{{ celery_app_python_download.mirror | default(omit) }}"
    archive: "{{ celery_app_python_download.archive | celery_platform.stack.project_path
      if 'archive' in celery_app_python_download else omit }}"
    sha256: "{{ celery_app_python_download.sha256 | default(omit) }}"
    variables: "{{ celery_app_environment | list + celery_app_secret_environment | list }}"
  delegate_to: localhost
  become: false
  # The other hosts find the first host's download in the cache.
  throttle: 1
  register: __celery_app_python_archive
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
