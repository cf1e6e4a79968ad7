---
- name: Install what a lab host needs to boot as a virtual machine
  hosts: native
  gather_facts: false
  tasks:
    # A RAM disk with all drivers is slow to build and to unpack.
    - name: Configure the initial RAM disk
      config_files:
        files:
          - {path: /etc/initramfs-tools, state: directory}
          - {path: /etc/initramfs-tools/conf.d, state: directory}
          - {path: /etc/initramfs-tools/conf.d/small, content: "MODULES=list\n"}
          - {path: /etc/initramfs-tools/modules, content: "virtio_pci\nvirtio_blk\next4\ncrc32c\n"}

    # Podman prefers crun, under which AppArmor blocks the signals that enforce time limits. The deployment must cope with that.
    - name: Install the kernel, AppArmor, crun and Git
      ansible.builtin.apt:
        name: [apparmor, crun, git, initramfs-tools, linux-image-cloud-amd64, udev, zstd]
        install_recommends: false
        update_cache: true

    # The virtual machine cannot download packages.
    - name: Install what runs a lab
      ansible.builtin.include_role:
        name: lab
        tasks_from: install.yml
      vars:
        lab_directory: /var/tmp/lab
        __lab_files: /var/tmp/lab/files

    - name: Copy the stand-in for Podman
      ansible.builtin.copy:
        src: podman
        dest: /mnt/stand-in
        mode: "0755"

    # Mounts are not exported with the file system.
    - name: Install the stand-in for Podman
      ansible.builtin.shell: cp /usr/bin/podman /mnt/ && mount --bind /mnt/stand-in /usr/bin/podman
      changed_when: true
