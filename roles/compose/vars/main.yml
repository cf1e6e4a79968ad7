---
__compose_exporter_port: 9808
__compose_volumes: [redis, rabbitmq, prometheus, state]
__compose_generated: [compose, compose.yml, flowerconfig.py, inventory-source, project-name, prometheus.yml, rabbitmq, redis,
                      secrets]
# Texts from the templates that identify a project's folder, also if an earlier version wrote it.
__compose_signatures: {compose.yml: "# Secrets are files beside this one.\nname: "}
__compose_written: "{{ lookup('ansible.builtin.file', compose_directory ~ '/compose.yml')
  if (compose_directory ~ '/compose.yml') is file else '' }}"
__compose_name_file: "{{ compose_directory }}/project-name"
# Projects of 0.3.0 and earlier have their name only in compose.yml.
__compose_written_name: "{{ '' if __compose_signatures['compose.yml'] not in __compose_written
  else lookup('ansible.builtin.file', __compose_name_file) if __compose_name_file is file else (__compose_written | from_yaml).name }}"
# Containers read what is theirs as users of their own. This folder lets nobody else on this machine in.
__compose_owner: "{{ lookup('ansible.builtin.pipe', 'id -un') }}"
__compose_group: "{{ lookup('ansible.builtin.pipe', 'id -gn') }}"
__compose_files:
  - {path: "{{ compose_directory }}", state: directory, mode: "0700"}
  - {path: "{{ compose_directory }}/inventory-source", content: "{{ __site_environment.source }}\n"}
  - {path: "{{ compose_directory }}/compose.yml", template: compose.yml.j2}
  - {path: "{{ __compose_name_file }}", content: "{{ compose_name }}\n"}
  - {path: "{{ compose_directory }}/compose", template: compose.j2, mode: "0755"}
  - {path: "{{ compose_directory }}/secrets", contents: "{{ __compose.secret_files }}", only: true, secret: true}
  - path: "{{ compose_directory }}/redis/celery-platform.conf"
    template: "{{ role_path | dirname }}/redis/templates/celery-platform.conf.j2"
  - {path: "{{ compose_directory }}/redis/users.acl", template: "{{ role_path | dirname }}/redis/templates/users.acl.j2", secret: true}
  - {path: "{{ compose_directory }}/flowerconfig.py", template: flowerconfig.py.j2}
  - {path: "{{ compose_directory }}/prometheus.yml", template: prometheus.yml.j2}
__compose_rabbitmq_files:
  - {path: "{{ compose_directory }}/rabbitmq/rabbitmq.conf", template: "{{ role_path | dirname }}/rabbitmq/templates/rabbitmq.conf.j2"}
  - {path: "{{ compose_directory }}/rabbitmq/enabled_plugins", template: "{{ role_path | dirname }}/rabbitmq/templates/enabled_plugins.j2"}
  # The name under which a node of the roles loads nothing.
  - {path: "{{ compose_directory }}/rabbitmq/no-definitions.json", content: "{{ __compose.definitions | to_json }}", secret: true}
