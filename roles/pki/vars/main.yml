---
__pki_is_address: '^([0-9]+\.){3}[0-9]+$|^[0-9a-f]*:[0-9a-f:.]*$'
# From the inventory alone: a host that said its name itself could say another's.
__pki_wanted: "{{ ([inventory_hostname, ansible_host | default(inventory_hostname), 'localhost', '127.0.0.1', '::1']
  + pki_names + pki_addresses + (site_certificate_names | select)) | map('lower') }}"
__pki_names: "{{ __pki_wanted | reject('match', __pki_is_address) | unique }}"
__pki_addresses: "{{ __pki_wanted | select('match', __pki_is_address) | map('celery_platform.stack.compressed') | unique }}"
__pki_other_hosts: "{{ site_assigned_hosts | reject('in', [inventory_hostname]) }}"
__pki_of_others: "{{ (__pki_other_hosts | map('celery_platform.stack.setting_of', 'ansible_host', hostvars) | select
  + __pki_other_hosts + ([] if 'rabbitmq' in group_names else [rabbitmq_tls_name])) | map('lower') }}"
__pki_subject_alt_name: "{{ __pki_names | map('regex_replace', '^', 'DNS:') + __pki_addresses | map('regex_replace', '^', 'IP:') }}"

__pki_paths:
  pki_directory: "{{ pki_directory }}"
  pki_ca_file: "{{ pki_ca_file }}"
  pki_certificate_file: "{{ pki_certificate_file }}"
  pki_key_file: "{{ pki_key_file }}"
  pki_client_certificate_file: "{{ pki_client_certificate_file }}"
  pki_client_key_file: "{{ pki_client_key_file }}"
# The first that no configuration file could have.
__pki_wrong_path: "{{ __pki_paths | dict2items | rejectattr('value', 'match', '^/[A-Za-z0-9._/@+-]+$') | map(attribute='key')
  | first | default('') }}"
__pki_ca_file: "{{ pki_ca_directory }}/ca.crt"
__pki_signing_ca_files: "{{ [pki_ca_directory] | product(['ca.crt', 'next.crt', 'old.crt']) | map('path_join') | select('file') }}"
__pki_foreign_files: "{{ __common_probe.pki_foreign_files.paths | default([]) }}"
__pki_finding: "{{ lookup('celery_platform.stack._private_ca', 'finding') }}"
__pki_replacement: "{{ lookup('celery_platform.stack._private_ca', 'replacement') }}"
__pki_ca_key: "{{ pki_ca_directory }}/ca.key"
__pki_ca: "{{ lookup('ansible.builtin.file', __pki_ca_file) | community.crypto.x509_certificate_info }}"
__pki_ca_public_key: "{{ (lookup('ansible.builtin.file', __pki_ca_key)
  | community.crypto.openssl_privatekey_info(passphrase=pki_ca_passphrase)).public_key }}"
__pki_ca_days_left: "{{ (__pki_ca.not_after | to_datetime('%Y%m%d%H%M%SZ') - now(utc=true).replace(tzinfo=none)).days }}"
# The CA that signs stands first.
__pki_ca_bundle: |
  {% for file in [__pki_ca_file] + query('ansible.builtin.fileglob', pki_ca_directory ~ '/*.crt') | reject('in', [__pki_ca_file]) | sort %}
  {{ lookup('ansible.builtin.file', file) }}
  {% endfor %}
# A certificate never outlives its CA.
__pki_not_after: "{{ [__pki_ca.not_after, '%Y%m%d%H%M%SZ' | strftime(now().timestamp() + (pki_certificate_days | int) * 86400,
  utc=true)] | min }}"

# The certificate that the host's services show, and the one of programs that are only clients: where each is, what was found of it, and
# what it shall be.
__pki_host:
  certificate: "{{ pki_certificate_file }}"
  key: "{{ pki_key_file }}"
  group: "{{ pki_group }}"
  present: "{{ __pki_present }}"
  profile: "{{ inventory_hostname | celery_platform.stack.certificate_profile(__pki_subject_alt_name) }}"
# It holds no name of the host either, for those who look at nothing else.
__pki_client:
  certificate: "{{ pki_client_certificate_file }}"
  key: "{{ pki_client_key_file }}"
  group: "{{ pki_client_group }}"
  present: "{{ __pki_present.client }}"
  profile: "{{ ('client on ' ~ inventory_hostname) | celery_platform.stack.certificate_profile }}"
__pki_found: ["{{ __pki_present }}", "{{ __pki_present.client }}"]
# Both are signed together, so that they end together: only what services show is watched (CertificateExpiring). A key that is too open
# alone is no reason for new ones.
__pki_certificates_are_due: "{{ __pki_found | celery_platform.stack.certificates_are_due(pki_renew_days | int) or __pki_differences
  | length > 0 }}"
__pki_differences: "{{ __pki_host_differences + __pki_client_differences }}"
__pki_host_differences: "{{ __pki_present.content | community.crypto.x509_certificate_info
  | celery_platform.stack.certificate_differences(__pki_host.profile) }}"
__pki_client_differences: "{{ __pki_present.client.content | community.crypto.x509_certificate_info
  | celery_platform.stack.certificate_differences(__pki_client.profile) }}"
__pki_are_due: "{{ pki_replace | bool or __pki_found | selectattr('problems') | length > 0 or __pki_certificates_are_due
  or __pki_found | map(attribute='key_file') | list != __pki_key_files }}"
__pki_key_files:
  - {owner: root, group: "{{ pki_group }}", mode: "0640"}
  - {owner: root, group: "{{ pki_client_group }}", mode: "0640"}
