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
    - name: configure-image.sh
      content: "{{ lookup('ansible.builtin.file', 'configure-image.sh') }}\n"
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

- name: Configure the image tags from the build context and the current week
  ansible.builtin.set_fact:
    __lab_plain_image: "{{ __lab_tag }}"
    __lab_image: "{{ __lab_tag ~ ('-' ~ (lab_preloaded_packages | join(' ') | hash('sha1'))[:8] if lab_preloaded_packages else '') }}"
  vars:
    __lab_tag: "localhost/celery-lab:{{ lab_release }}-{{ now(fmt='%G-%V') }}-{{ (__lab_contents | join | hash('sha1'))[:8] }}"
    __lab_contents: "{{ __lab_image_files.results | map(attribute='checksum') + [__lab_build_script, lab_base_image] }}"

- name: Check for the image
  containers.podman.podman_image_info:
    name: "{{ __lab_image }}"
  register: __lab_image_found

- name: Create the image
  ansible.builtin.command:
    argv: [bash, -c, "{{ __lab_build_script }}"]
    chdir: "{{ lab_directory }}/image"
    expand_argument_vars: false
  environment:
    IMAGE: "{{ __lab_image }}"
    PLAIN_IMAGE: "{{ __lab_plain_image }}"
    BASE_IMAGE: "{{ lab_base_image }}"
    RELEASE: "{{ lab_release }}"
    COMPONENTS: "{{ 'main,universe' if __lab_is_ubuntu else 'main' }}"
    PRELOADED: "{{ lab_preloaded_packages | join(' ') }}"
    RUNTIME_OPTIONS: "{{ __lab_runtime_args | join(' ') }}"
    LABEL: celery-lab-built-by={{ lab_directory | dirname }}
  changed_when: true
  when: __lab_image_found.images | length == 0
