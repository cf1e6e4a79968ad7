---
# The facts of data1 are gathered before the import, with sudo. Those of the other hosts are first gathered after it.
- name: Configure the team's base system
  hosts: data1
  become: true
  tasks:
    - name: Create the team's file
      ansible.builtin.copy:
        dest: /etc/team-before
        content: "{{ ansible_facts.env.HOME }}"
        mode: "0644"

- name: Configure Celery
  import_playbook: celery_platform.stack.site
  tags: [celery]

- name: Configure the team's other services
  hosts: all
  become: true
  tags: [team]
  tasks:
    - name: Create a file from the default facts
      ansible.builtin.copy:
        dest: /etc/team-after
        content: "{{ ansible_facts.env.HOME }} {{ ansible_facts.pkg_mgr }} {{ ansible_facts.service_mgr }}"
        mode: "0644"
