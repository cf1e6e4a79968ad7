---
- name: Read the controller's package sources
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: package_configuration.yml
    public: true

- name: Create the image build context
  celery_platform.stack.config_files:
    files: "{{ __image_files | map('combine', {'owner': lookup('ansible.builtin.pipe', 'id -un'),
      'group': lookup('ansible.builtin.pipe', 'id -gn')}) }}"
  vars:
    __image_files:
      - {path: "{{ image_directory }}", state: directory, mode: "0700"}
      - path: "{{ image_directory }}/containers.conf"
        template: containers.conf.j2
        when: "{{ __image.environment | length > 0 }}"
      - {path: "{{ image_directory }}/pip.conf", content: "{{ common_pip_configuration }}", secret: true}
      - {path: "{{ image_directory }}/apt.conf", content: "{{ common_apt_configuration }}", secret: true}
      - {path: "{{ image_directory }}/ca.crt", source: /etc/ssl/certs/ca-certificates.crt}
      - {path: "{{ image_directory }}/environment", content: "{{ celery_app_build_environment
          | celery_platform.stack.shell_exports }}", secret: true}
      - {path: "{{ image_directory }}/Containerfile", source: "{{ __site_collection }}/containers/Containerfile"}
      - {path: "{{ image_directory }}/Containerfile.debian", source: "{{ __site_collection }}/containers/Containerfile.debian"}
      - {path: "{{ image_directory }}/celery-service", source: "{{ __site_collection }}/containers/celery-service", mode: "0755"}
      - {path: "{{ image_directory }}/celery-health", source: "{{ __site_collection }}/containers/celery-health", mode: "0755"}
      # The image's release is built by the same code as a host's.
      - path: "{{ image_directory }}/builder/ansible/module_utils"
        source: "{{ __site_collection }}/plugins/module_utils"
        recursive: true
        only: true

- name: Copy the application archive
  ansible.builtin.copy:
    src: "{{ __celery_app.packed.archive }}"
    dest: "{{ image_directory }}/release.tar"
    mode: "0644"
