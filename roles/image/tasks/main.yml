---
- name: Create the folder for the build
  owned_folder:
    path: "{{ image_directory }}"
    # Earlier versions left no marker.
    signatures: {builder/ansible/module_utils/release_builder.py: "from ansible.module_utils."}
    setting: image_directory

- name: Read which images to build on
  ansible.builtin.import_tasks: bases.yml

- name: Create what the image is built from
  ansible.builtin.import_tasks: configure.yml

- name: Create the image
  ansible.builtin.command:
    argv: "{{ __image_build }}"
  environment: "{{ site_image_environment }}"
  changed_when: true
