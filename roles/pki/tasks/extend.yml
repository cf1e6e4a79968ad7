---
# For `celery-stack maintain`. Unlike renew.yml, this applies no change of the names, the keys or the trusted CAs.
# The default of pki_ca_directory depends on this result.
- name: Read the CAs that the host trusts
  celery_platform.stack.pki_foreign_files:
    ca: "{{ pki_ca_file }}"
    certificates: []
    keys: []
    authorities: "{{ query('ansible.builtin.file', *__pki_signing_ca_files) }}"
  register: __pki_installed

- name: Read the certificates
  celery_platform.stack.certificate_check:
    certificate: "{{ pki_certificate_file }}"
    key: "{{ pki_key_file }}"
    ca: "{{ pki_ca_file }}"
    client: {certificate: "{{ pki_client_certificate_file }}", key: "{{ pki_client_key_file }}"}
  register: __pki_present

- name: Create the certificates that are due
  celery_platform.stack._operation:
    call: maintain.renew
    facts:
      certificates: ["{{ __pki.client }}", "{{ __pki.host }}"]
      forbidden: "{{ __pki.of_others | reject('in', __pki.wanted) }}"
      directory: "{{ pki_ca_directory }}"
      passphrase: "{{ pki_ca_passphrase | default('') }}"
      days: "{{ pki_certificate_days }}"
      renew_days: "{{ pki_renew_days }}"
  no_log: true
  register: __pki_renewal

- name: Install the certificates
  celery_platform.stack.config_files:
    files: "{{ __pki_renewal.files }}"
  when: __pki_renewal.files | length > 0
