---
# Copies the running release's archive or image from a deployed host to the controller.
- name: Configure Git to ignore the copy
  celery_platform.stack._ignored_directory:
    path: "{{ item }}"
    generated: []
  loop: ["{{ celery_app_build_directory }}", "{{ __celery_app.copied_archive | dirname }}"]
  check_mode: false
  changed_when: false

- name: Configure the directory of the copy to be private
  ansible.builtin.file:
    path: "{{ __celery_app.copied_archive | dirname }}"
    state: directory
    mode: "0700"
  delegate_to: localhost
  become: false
  vars:
    ansible_become: false
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  check_mode: false
  changed_when: false

- name: Copy the release from a host that runs it
  delegate_to: "{{ __celery_app.fleet_release.origin }}"
  check_mode: false
  block:
    # With become, `fetch` would hold several copies of an image in memory. So the account that connects gets a private copy.
    - name: Create a temporary directory for the release
      ansible.builtin.tempfile: {state: directory, path: /var/tmp, prefix: celery-release-}
      become: false
      vars: {ansible_become: false}
      register: __celery_app_export
      changed_when: false

    - name: Copy the release's archive to the temporary directory
      ansible.builtin.copy:
        src: "{{ __celery_app.fleet_release.archive }}"
        dest: "{{ __celery_app_export.path }}/release"
        remote_src: true
        owner: "{{ __celery_app_export.uid }}"
        mode: "0600"
      diff: false
      changed_when: false
      when: not __celery_app.in_container

    - name: Copy the release's image to the temporary directory
      containers.podman.podman_save:
        image: "{{ __image.name }}"
        dest: "{{ __celery_app_export.path }}/release"
        format: oci-archive
      changed_when: false
      when: __celery_app.in_container

    - name: Configure the owner of the image's copy
      ansible.builtin.file:
        path: "{{ __celery_app_export.path }}/release"
        owner: "{{ __celery_app_export.uid }}"
        mode: "0600"
      changed_when: false
      when: __celery_app.in_container

    - name: Copy the release to the controller
      ansible.builtin.fetch:
        src: "{{ __celery_app_export.path }}/release"
        dest: "{{ __celery_app.copied_archive }}"
        flat: true
      become: false
      vars: {ansible_become: false}
      changed_when: false
  always:
    - name: Remove the temporary directory
      ansible.builtin.file:
        path: "{{ __celery_app_export.path }}"
        state: absent
      changed_when: false
      when: __celery_app_export.path is defined
