---
- name: Check for Podman
  ansible.builtin.command: which podman
  register: __lab_podman
  changed_when: false
  failed_when: false

- name: Remove the hosts and their network
  when: __lab_podman.rc == 0
  block:
    - name: Remove stale hosts
      ansible.builtin.include_tasks: remove_stale.yml

    - name: Read the existing snapshots
      ansible.builtin.command: >-
        podman images --format {{ '{{.Repository}}:{{.Tag}}' | quote }} --filter {{ ('label=celery-lab=' ~ __lab_inventory) | quote }}
      register: __lab_saved
      changed_when: false

    - name: Remove the hosts
      ansible.builtin.import_tasks: remove_hosts.yml
      vars:
        __lab_unwanted: "{{ __lab_all.containers | celery_platform.stack.lab_containers(__lab_inventory) }}"
        __lab_reason: the hosts of this lab

    # Without --force, Podman keeps an image or network that another container uses, and exits with 2. With 1, it does not exist.
    - name: Remove the snapshots and the network
      ansible.builtin.command: podman {{ item.0 }} rm {{ item.1 }}
      loop: "{{ ['image'] | product(__lab_saved.stdout_lines | select('match', __lab_snapshot ~ '-'))
        + [['network', __lab_name], ['network', __lab_name ~ '-public']] }}"
      register: __lab_parts
      changed_when: __lab_parts.rc == 0
      failed_when: __lab_parts.rc not in [0, 1, 2]

    - name: Show the removed snapshots and network
      ansible.builtin.debug:
        msg: |-
          {% for part in __lab_reported %}
          {{ 'Kept' if part.rc else 'Removed' }} the {{ part.item | join(' ') }}{{ ', which another container uses' if part.rc }}.
          {% endfor %}
      vars:
        __lab_reported: "{{ __lab_parts.results | reject('skipped') | rejectattr('rc', 'equalto', 1) }}"
      when: __lab_reported | length > 0

- name: Remove the lab's files
  celery_platform.stack.owned_folder:
    path: "{{ __lab_files }}"
    state: absent
    signatures: {id_ed25519.pub: "{{ __lab_name }}"}
    files: [containers-*, deploy.log, known_hosts, known_hosts.old, ssh_config, id_ed25519, id_ed25519.pub]

- name: Remove the addresses of the hosts from the inventory
  ansible.builtin.file:
    path: "{{ __lab_connections }}"
    state: absent
  when: __lab_connections_generated
