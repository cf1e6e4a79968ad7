---
- name: Configure SSH access and the inventory addresses
  ansible.builtin.copy:
    dest: "{{ item.dest }}"
    content: "{{ item.content }}"
    mode: "0600"
  loop:
    - dest: "{{ __lab_connections }}"
      content: |
        ---
        {{ __lab_connections_header }}
        {% if __lab_environment.source is file %}
        # Inventory: {{ __lab_environment.source | basename }}
        {% endif %}
        lab:
          vars:
            ansible_user: root
            ansible_python_interpreter: /usr/bin/python3
            ansible_ssh_private_key_file: {{ (__lab_files ~ '/id_ed25519') | celery_platform.stack.yaml_quote }}
            ansible_ssh_common_args: >-
              -o {{ ('UserKnownHostsFile=' ~ (__lab_files ~ '/known_hosts') | celery_platform.stack.ssh_config_quote) | quote }}
              -o StrictHostKeyChecking=accept-new
          hosts:
        {% for host in groups['lab'] %}
            {{ host }}:
              ansible_host: {{ __lab_address_prefix }}.{{ hostvars[host].lab_host_number }}
        {% endfor %}
    - dest: "{{ __lab_files }}/ssh_config"
      content: |
        {% for host in __lab_hosts %}
        Host {{ host }}
          HostName {{ __lab_address_prefix }}.{{ hostvars[host].lab_host_number }}
        {% endfor %}
        Host *
          User root
          IdentityFile {{ (__lab_files ~ '/id_ed25519') | celery_platform.stack.ssh_config_quote }}
          UserKnownHostsFile {{ (__lab_files ~ '/known_hosts') | celery_platform.stack.ssh_config_quote }}
          StrictHostKeyChecking accept-new
  loop_control:
    label: "{{ item.dest }}"
