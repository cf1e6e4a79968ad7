---
argument_specs:
  main:
    short_description: Issues TLS keys and certificates for hosts
    description:
      - Generates a private key on each host and signs its certificate with a private CA on the controller. Keys never leave their host,
        and each run renews certificates that expire soon. If you supply your own certificates, the role only validates them.
    options:
      pki_directory:
        description: Directory on the host for the generated keys and certificates.
        type: path
        default: /etc/ssl/celery-platform
      pki_ca_file:
        description: >-
          Path of the PEM file with the CA certificates that the host trusts. With C(pki_private_ca=false), the file must already exist.
        type: path
      pki_certificate_file:
        description: Path of the host's certificate. With C(pki_private_ca=false), the file must already exist.
        type: path
      pki_key_file:
        description: Path of the host's private key. With C(pki_private_ca=false), the file must already exist.
        type: path
      pki_group:
        description: Group that can read the host's private key. Services join it with C(SupplementaryGroups=).
        type: str
        default: ssl-cert
      pki_client_certificate_file:
        description: >-
          Path of the certificate for client programs, such as the application. With C(pki_private_ca=false), the file must already exist,
          and the default is the host's certificate. A generated client certificate cannot be used to impersonate the host's servers.
        type: path
      pki_client_key_file:
        description: >-
          Path of the client certificate's private key. With C(pki_private_ca=false), the file must already exist, and the default is the
          host's key.
        type: path
      pki_client_group:
        description: Group that can read the client key. Defaults to C(ssl-client), or to C(pki_group) with C(pki_private_ca=false).
        type: str
      pki_private_ca:
        description: >-
          Whether a private CA on the controller signs the certificates. If false, the role only validates the certificates that you
          supply.
        type: bool
        default: true
      pki_ca_directory:
        description: >-
          Directory of the private CA on the controller, with its key C(ca.key). Hosts trust every C(*.crt) file in it, and C(ca.crt) issues
          new certificates. The role's README describes the default.
        type: path
      pki_ca_passphrase:
        description: Passphrase that encrypts the private CA's key, at least 24 characters. Store it in the vault.
        type: str
      pki_certificate_days:
        description: Validity of a new certificate in days, 1 to 825. A certificate never outlives its CA.
        type: int
        default: 397
      pki_renew_days:
        description: Renewal threshold in days. A run renews any certificate that expires sooner.
        type: int
        default: 30
      pki_names:
        description: Additional DNS names for the host's certificate, such as a name that several hosts share.
        type: list
        elements: str
        default: []
      pki_addresses:
        description: Additional IP addresses for the host's certificate. Write IPv6 addresses in their shortest form.
        type: list
        elements: str
        default: []
      pki_replace:
        description: Whether to replace the key and certificate of the hosts selected with C(--limit). Set this on the command line.
        type: bool
        default: false
      pki_next_ca:
        description: >-
          Whether to create a second CA, C(next.crt), so that hosts trust it before it issues certificates. Set this on the command line.
        type: bool
        default: false
