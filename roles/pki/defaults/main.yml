---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Directory on the host for the generated keys and certificates.
pki_directory: /etc/ssl/celery-platform
# Path of the PEM file with the CA certificates that the host trusts. With `pki_private_ca=false`, the file must already exist.
pki_ca_file: "{{ pki_directory }}/ca.crt"
# Path of the host's certificate. With `pki_private_ca=false`, the file must already exist.
pki_certificate_file: "{{ pki_directory }}/host.crt"
# Path of the host's private key. With `pki_private_ca=false`, the file must already exist.
pki_key_file: "{{ pki_directory }}/host.key"
# Group that can read the host's private key. Services join it with `SupplementaryGroups=`.
pki_group: ssl-cert
# Path of the certificate for client programs, such as the application. With `pki_private_ca=false`, the file must already exist, and the
# default is the host's certificate. A generated client certificate cannot be used to impersonate the host's servers.
pki_client_certificate_file: "{{ pki_directory ~ '/client.crt' if pki_private_ca else pki_certificate_file }}"
# Path of the client certificate's private key. With `pki_private_ca=false`, the file must already exist, and the default is the host's key.
pki_client_key_file: "{{ pki_directory ~ '/client.key' if pki_private_ca else pki_key_file }}"
# Group that can read the client key. Defaults to `ssl-client`, or to `pki_group` with `pki_private_ca=false`.
pki_client_group: "{{ 'ssl-client' if pki_private_ca else pki_group }}"
# Whether a private CA on the controller signs the certificates. If false, the role only validates the certificates that you supply.
pki_private_ca: true
# Directory of the private CA on the controller, with its key `ca.key`. Hosts trust every `*.crt` file in it, and `ca.crt` issues new
# certificates. The role's README describes the default.
pki_ca_directory: "{{ lookup('celery_platform.stack._private_ca', 'directory') }}"
# Passphrase that encrypts the private CA's key, at least 24 characters. Store it in the vault.
# pki_ca_passphrase:
# Validity of a new certificate in days, 1 to 825. A certificate never outlives its CA.
pki_certificate_days: 397
# Renewal threshold in days. A run renews any certificate that expires sooner.
pki_renew_days: 30
# Additional DNS names for the host's certificate, such as a name that several hosts share.
pki_names: []
# Additional IP addresses for the host's certificate. Write IPv6 addresses in their shortest form.
pki_addresses: []
# Whether to replace the key and certificate of the hosts selected with `--limit`. Set this on the command line.
pki_replace: false
# Whether to create a second CA, `next.crt`, so that hosts trust it before it issues certificates. Set this on the command line.
pki_next_ca: false
