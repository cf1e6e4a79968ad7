---
- name: Check for Compose name conflicts
  ansible.builtin.import_tasks: ownership.yml
  when: compose_state == 'started' or __compose_written_name != ''

- name: Remove the containers and their data
  ansible.builtin.import_tasks: remove.yml
  when:
    - compose_state == 'absent'
    - __compose_written_name != ''

- name: Configure the containers
  when: compose_state == 'started'
  block:
    - name: Create the project directory
      celery_platform.stack.owned_folder:
        path: "{{ compose_directory }}"
        signatures: "{{ __compose_signatures }}"
        setting: compose_directory

    - name: Configure Git to ignore the project
      celery_platform.stack._ignored_directory:
        path: "{{ compose_directory }}"
        generated: "{{ __compose_generated + ['.celery-platform'] }}"

    - name: Configure Git to ignore the projects of other environments
      celery_platform.stack._ignored_directory:
        path: "{{ '.lab' | celery_platform.stack.output_path }}"
        generated: ["*"]
      when: ('.lab/compose' | celery_platform.stack.output_path) is directory

    - name: Create the application image
      ansible.builtin.import_role: {name: celery_platform.stack.image, rolespec_validate: false}

    - name: Configure the container runtime
      ansible.builtin.import_tasks: runtime.yml
      when: image_engine == 'podman'

    - name: Configure the Compose project
      ansible.builtin.import_tasks: configure.yml

    - name: Start the containers
      ansible.builtin.import_tasks: start.yml
