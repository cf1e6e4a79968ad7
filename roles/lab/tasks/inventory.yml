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
        {% if __lab_is_ubuntu %}
            site_allow_untested_releases: true
        {% endif %}
            ansible_user: root
            ansible_python_interpreter: /usr/bin/python3
            ansible_ssh_private_key_file: {{ (__lab_files ~ '/id_ed25519') | celery_platform.stack.yaml_quote }}
            ansible_ssh_common_args: >-
              -o {{ ('UserKnownHostsFile=' ~ (__lab_files ~ '/known_hosts') | celery_platform.stack.ssh_config_quote) | quote }}
              -o StrictHostKeyChecking=accept-new
          hosts:
        {% for host in groups['lab'] %}
            {{ host }}:
              ansible_host: {{ __lab_prefixes[-1] }}.{{ hostvars[host].lab_host_number }}
        {% if __lab_prefixes | length > 1 %}
              site_internal_address: {{ __lab_prefixes[0] }}.{{ hostvars[host].lab_host_number }}
        {% endif %}
        {% endfor %}
    - dest: "{{ __lab_files }}/ssh_config"
      content: |
        {% for host in __lab_hosts %}
        Host {{ host }}
          HostName {{ __lab_prefixes[-1] }}.{{ hostvars[host].lab_host_number }}
        {% endfor %}
        Host *
          User root
          IdentityFile {{ (__lab_files ~ '/id_ed25519') | celery_platform.stack.ssh_config_quote }}
          UserKnownHostsFile {{ (__lab_files ~ '/known_hosts') | celery_platform.stack.ssh_config_quote }}
          StrictHostKeyChecking accept-new
  loop_control:
    label: "{{ item.dest }}"
