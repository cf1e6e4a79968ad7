---
# For `init`, after preflight.yml or stages/groups.yml: writes the inputs of a worker's build and check to __rehearsal_directory.
# An application that only schedules another service's tasks has no worker host.
- name: Read the settings of a worker or beat host
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  roles: [celery_platform.stack.site]
  tasks:
    - name: Create the file with the settings
      ansible.builtin.copy:
        dest: "{{ __rehearsal_directory }}/.inputs.json"
        content: "{{ __inputs | to_json }}"
        mode: "0600"
      delegate_to: localhost
      run_once: true
      vars:
        ansible_become: false
        ansible_python_interpreter: "{{ ansible_playbook_python }}"
        __inputs:
          settings: "{{ site_runtime_defaults | combine(celery_app_settings, site_runtime_settings) }}"
          variables: "{{ celery_app_environment | combine(site_app_secret_environment,
            celery_app_config_files | celery_platform.stack._config_variables(__rehearsal_directory)) }}"
          credentials: "{{ __celery_app.service_credentials }}"
          own_credentials: "{{ celery_app_credentials | list }}"
          options: "{{ __celery_app.check_options }}"
          python_path: "{{ celery_app_python_path }}"
          build_commands: "{{ celery_app_build_commands }}"
          lab_password: "{{ lab_postgresql_password | default('') }}"
