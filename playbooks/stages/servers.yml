---
# The stages of a deploy that precede the switch to the new revision. site.yml and operations/migrate.yml share them.
# Each stage expects the hosts to be identified. ../<name>.yml runs the same stage alone.
# A migration sets __site_deferred, to run the stages that could disturb the old workers at a later point.
- name: Install system packages
  import_playbook: packages.yml

- name: Create host certificates
  import_playbook: pki.yml

- name: Configure the firewall
  import_playbook: firewall.yml
  when: __site_deferred is not defined or not __site_deferred.firewall

- name: Install the new application revision
  import_playbook: ../prepare.yml

- name: Remove retired applications
  import_playbook: retire.yml

- name: Configure Redis
  import_playbook: redis.yml
  when: __site_deferred is not defined or not __site_deferred.redis

- name: Configure RabbitMQ
  import_playbook: rabbitmq.yml
  when: __site_deferred is not defined or not __site_deferred.rabbitmq
