---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: pki}
  tags: [pki, pki_preflight, pki_install]

- name: Create certificates signed by the private CA
  when: pki_private_ca | bool
  tags: [pki]
  block:
    - name: Create the CA
      ansible.builtin.import_tasks: ca.yml
      when: not ansible_check_mode
      tags: [pki_ca]

    # Check mode stops here before the first run: neither the CA nor the tools that create keys exist yet.
    - name: Create key and certificate
      ansible.builtin.import_tasks: certificate.yml
      when: not ansible_check_mode or (pki_client_key_file in __probe.paths and __pki.ca_file is file)
      tags: [pki_certificate]
