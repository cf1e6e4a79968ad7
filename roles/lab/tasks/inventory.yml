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
              {{ __lab_ssh_options }}
          hosts:
        {% for host in groups['lab'] %}
            {{ host }}:
        {% set addresses = __lab_prefixes | map('regex_replace', '$', '.' ~ hostvars[host].lab_host_number) %}
        {% if lab_domain %}
              ansible_host: {{ host }}.{{ 'public.' if addresses | length > 1 }}{{ lab_domain }}
              ansible_ssh_common_args: >-
                {{ __lab_ssh_options }} -o HostName={{ addresses[-1] }}
              __lab_addresses: {{ addresses | to_json }}
        {% else %}
              ansible_host: {{ addresses[-1] }}
        {% endif %}
        {% if addresses | length > 1 %}
              site_internal_address: {{ host ~ '.' ~ lab_domain if lab_domain else addresses[0] }}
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
  vars:
    # Behind a jump host from ~/.ssh/config, a lab's address could be that of a real host.
    __lab_ssh_options: >-
      -o {{ ('UserKnownHostsFile=' ~ (__lab_files ~ '/known_hosts') | celery_platform.stack.ssh_config_quote) | quote }}
      -o StrictHostKeyChecking=accept-new -o ProxyCommand=none
  loop_control:
    label: "{{ item.dest }}"
