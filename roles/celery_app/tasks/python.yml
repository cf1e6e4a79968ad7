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
  delegate_to: localhost
  become: false
  # The other hosts find the first host's download in the cache.
  throttle: 1
  register: __celery_app_python_archive
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"

- name: Create the Python directory
  celery_platform.stack.config_files:
    files: [{path: "{{ __celery_app.python_directory }}", state: directory}]

- name: Install Python
  ansible.builtin.unarchive:
    src: "{{ __celery_app_python_archive.path }}"
    dest: "{{ __celery_app.python_directory }}"

# The services cannot write bytecode there, and would compile the standard library at every start.
- name: Create the bytecode of the standard library
  ansible.builtin.command:
    argv: ["{{ __celery_app.interpreter }}", -I, -m, compileall, -q, -x, "/lib/python3[^/]*/(test|lib2to3|site-packages)/",
           "{{ __celery_app.python_directory }}/lib"]
  changed_when: true

- name: Create a note that Python is installed
  celery_platform.stack.config_files:
    files: [{path: "{{ __celery_app.python_directory }}/.complete", content: "{{ __celery_app.python_version }}\n"}]
