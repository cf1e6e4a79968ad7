---
# Files on the host, which other roles name in their settings. With a CA of the site's own (pki_private_ca: false):
# files that are there already.
pki_directory: /etc/ssl/celery-platform
pki_ca_file: "{{ pki_directory }}/ca.crt"
pki_certificate_file: "{{ pki_directory }}/host.crt"
pki_key_file: "{{ pki_directory }}/host.key"
# Group that may read the key. Services join it with SupplementaryGroups=.
pki_group: ssl-cert
# Another certificate, by which no one can pose as a server of the host: for programs that are only clients, such as the application's,
# and the group that may read its key. With a CA of the site's own the host's, unless there is one.
pki_client_certificate_file: "{{ pki_directory ~ '/client.crt' if pki_private_ca else pki_certificate_file }}"
pki_client_key_file: "{{ pki_directory ~ '/client.key' if pki_private_ca else pki_key_file }}"
pki_client_group: "{{ 'ssl-client' if pki_private_ca else pki_group }}"

# Whether a private CA on the controller signs the certificates. If not, the role only checks the site's own.
pki_private_ca: true
# Directory of the CA on the controller: ca.key, ca.crt, and other CAs (*.crt) that hosts trust. The README describes the default.
pki_ca_directory: "{{ lookup('celery_platform.stack._private_ca', 'directory') }}"
# What the CA's key is encrypted with. No default: the vault sets it.
# pki_ca_passphrase:
# Days that a certificate is valid, and how many are left when a run renews it.
pki_certificate_days: 397
pki_renew_days: 30
# Names and addresses in the certificate besides the host's own, such as a name that several hosts share.
pki_names: []
pki_addresses: []
# Make a new key and certificate, for the hosts of --limit: set it on the command line.
pki_replace: false
# Make a second CA, next.crt, that hosts trust before it signs: see the README.
pki_next_ca: false
