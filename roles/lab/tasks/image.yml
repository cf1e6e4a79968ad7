---
- name: Read the controller's package sources
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: package_configuration.yml
    public: true

- name: Create the image build context
  ansible.builtin.copy:
    content: "{{ item.content }}"
    dest: "{{ lab_directory }}/image/{{ item.name }}"
    mode: "0644"
  loop:
    - name: Containerfile
      content: "{{ lookup('ansible.builtin.file', 'Containerfile') }}\n"
    - {name: pip.conf, content: "{{ common_pip_configuration }}"}
    - {name: apt.conf, content: "{{ common_apt_configuration }}"}
  loop_control:
    label: "{{ item.name }}"
  register: __lab_image_files

- name: Copy this machine's certificate authorities
  ansible.builtin.copy:
    src: /usr/local/share/ca-certificates/
    dest: "{{ lab_directory }}/image/ca-certificates/"
    mode: "0644"
    directory_mode: "0755"
    remote_src: true

- name: Configure the image tag from the build context and the current week
  ansible.builtin.set_fact:
    __lab_image: "localhost/celery-lab:{{ lab_release }}-{{ now(fmt='%G-%V') }}-{{ (__lab_contents | join | hash('sha1'))[:8] }}"
  vars:
    __lab_contents: "{{ __lab_image_files.results | map(attribute='checksum') + lab_preloaded_packages + [lab_base_image] }}"

- name: Check for the image
  containers.podman.podman_image_info:
    name: "{{ __lab_image }}"
  register: __lab_image_found

- name: Create the image
  when: __lab_image_found.images | length == 0
  block:
    - name: Copy the base image from its registry
      ansible.builtin.command: timeout 120 podman pull --quiet {{ lab_base_image }}
      register: __lab_base_pull
      changed_when: __lab_base_pull.rc == 0
      failed_when: false

    - name: Create the base image from Debian packages if the registry is unreachable
      ansible.builtin.shell: |
        set -o pipefail
        mmdebstrap --quiet --variant=minbase --components={{ 'main,universe' if __lab_is_ubuntu else 'main' }} {{ lab_release }} - |
          podman import --quiet --change {{ ('LABEL celery-lab-built-by=' ~ lab_directory | dirname) | quote }} - \
            localhost/celery-lab-base:{{ lab_release }}
      args:
        executable: /bin/bash
      changed_when: true
      when: __lab_base_pull.rc != 0

    - name: Create the host image
      containers.podman.podman_image:
        name: "{{ __lab_image | split(':') | first }}"
        tag: "{{ __lab_image | split(':') | last }}"
        path: "{{ lab_directory }}/image"
        pull: false
        build:
          extra_args: >-
            {{ __lab_runtime_args | join(' ') }} --network host --pull=never
            --label {{ ('celery-lab-built-by=' ~ lab_directory | dirname) | quote }}
            --build-arg BASE={{ lab_base_image if __lab_base_pull.rc == 0 else 'localhost/celery-lab-base:' ~ lab_release }}
            --build-arg {{ ('PRELOADED=' ~ lab_preloaded_packages | join(' ')) | quote }}
