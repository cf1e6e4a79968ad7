---
- name: Check the certificate
  celery_platform.stack.certificate_check:
    certificate: "{{ pki_certificate_file }}"
    key: "{{ pki_key_file }}"
    ca: "{{ pki_ca_file }}"
    client: {certificate: "{{ pki_client_certificate_file }}", key: "{{ pki_client_key_file }}"}
  become: true
  register: __pki_certificate
