---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [pki]
  when: __common_packages is not defined or 'pki' not in __probe.roles
  tags: [pki, pki_preflight, pki_install, "{{ __site_covered | default([]) }}"]

- name: Create certificates signed by the private CA
  when: pki_private_ca | bool
  tags: [pki]
  block:
    - name: Create the CA
      ansible.builtin.import_tasks: ca.yml
      when: not ansible_check_mode
      tags: [pki_ca]

    # A check before the first run ends here: there is neither a CA that could sign, nor what makes keys.
    - name: Create key and certificate
      ansible.builtin.import_tasks: certificate.yml
      when: not ansible_check_mode or (pki_client_key_file in __probe.paths and __pki.ca_file is file)
      tags: [pki_certificate]
