---
- name: Configure the hosts like Debian's cloud image
  hosts: lab
  gather_facts: false
  vars: {ansible_ssh_user: root}
  tasks:
    - name: Install the image's packages
      ansible.builtin.apt:
        name: [needrestart, sudo, systemd-resolved, unattended-upgrades]
        install_recommends: false
        update_cache: true
        cache_valid_time: 86400

    - name: Start the resolver
      ansible.builtin.systemd_service: {name: systemd-resolved, state: started}

    - name: Create the account
      ansible.builtin.user: {name: admin, shell: /bin/bash}

    - name: Install its key
      ansible.posix.authorized_key:
        user: admin
        key: "{{ lookup('ansible.builtin.file', ansible_ssh_private_key_file ~ '.pub') }}"

    - name: Configure sudo
      community.general.sudoers: {name: admin, user: admin, runas: ALL, commands: [ALL]}
