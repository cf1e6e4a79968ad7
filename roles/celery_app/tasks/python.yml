---
- name: Create the Python archive
  ansible.builtin.import_tasks: python_archive.yml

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
