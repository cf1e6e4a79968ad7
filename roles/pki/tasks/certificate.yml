---
- name: Install the CAs that the host trusts
  celery_platform.stack.config_files:
    files:
      # An existing directory, such as /etc/ssl/private, keeps its owner and mode.
      - {path: "{{ pki_directory }}", state: directory, when: "{{ pki_directory not in __probe.paths }}"}
      - {path: "{{ pki_ca_file }}", content: "{{ __pki_ca_bundle }}"}
  notify: Reload certificates

- name: Check the existing certificates
  celery_platform.stack.certificate_check:
    certificate: "{{ pki_certificate_file }}"
    key: "{{ pki_key_file }}"
    ca: "{{ pki_ca_file }}"
    names: "{{ __pki.names + __pki.addresses }}"
    group: "{{ pki_group }}"
    client: {certificate: "{{ pki_client_certificate_file }}", key: "{{ pki_client_key_file }}", group: "{{ pki_client_group }}"}
  register: __pki_present

# Included, because the condition parses both certificates, and a block would evaluate it for each task and loop item.
- name: Create or renew the certificates
  ansible.builtin.include_tasks: renew.yml
  when: __pki.are_due
