---
# Whether the lab's hosts shall run: started or absent. Or saved: as started, and what is on them is kept; or restored: as it was saved.
lab_state: started
# Release of the lab's hosts: Debian's bookworm (12) or trixie (13), or Ubuntu's noble (24.04) or resolute (26.04).
lab_release: "{{ lookup('ansible.builtin.env', 'LAB_RELEASE') | default('trixie', true) }}"
# Whether hosts of another release may stand beside new ones, as while a site moves to the next Debian.
lab_mixed: false
# Whether Ansible connects through a second network, as it does to cloud hosts.
lab_two_networks: false
# If set, the first host gets a disposable PostgreSQL with this password.
lab_postgresql_password: ""
# Image that the hosts' image is built on. Where no registry answers, mmdebstrap makes it.
lab_base_image: "docker.io/library/{{ 'ubuntu:' ~ lab_release if lab_release in ['noble', 'resolute']
  else 'debian:' ~ lab_release ~ '-slim' }}"
# Packages that are downloaded once into the host image. Only RabbitMQ is large enough to repay the additional image.
lab_preloaded_packages: "{{ ['rabbitmq-server'] if ['rabbitmq'] | celery_platform.stack.machines(groups) | length > 1 else [] }}"
# Whether the hosts run containers themselves, which takes a right and a disk of their own.
lab_nested: "{{ groups | celery_platform.stack.assigned_hosts | map('extract', hostvars)
  | selectattr('celery_app_runtime', 'defined') | selectattr('celery_app_runtime', 'equalto', 'container') | length > 0 }}"
# Folder for what a lab keeps on the controller: ssh key, known hosts, pip's cache.
lab_directory: "{{ '.lab' | celery_platform.stack.output_path }}"
# Directory or file of the lab's inventory. Its path identifies the lab.
lab_inventory: "{{ lookup('celery_platform.stack._environment').path }}"
