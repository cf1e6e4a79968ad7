---
# Lists the releases of each application with their history. Hosts of one application that differ from its first host are listed too.
- name: Show the releases
  hosts: celery_worker:celery_beat
  become: true
  gather_facts: false
  tasks:
    - name: Check which hosts are reachable
      ansible.builtin.ping:

    - name: Read the shared variables
      ansible.builtin.import_role:
        name: site

    - name: Read the releases
      celery_releases:
        application: "{{ celery_app_name }}"
        releases: "{{ celery_app_home }}/releases"
      register: __releases

    - name: Show the releases
      ansible.builtin.debug:
        msg: "{{ celery_app_name }} on {{ inventory_hostname }}:\n{{ (__releases.releases + __releases.removed) | release_table }}"
      when: inventory_hostname == site_app_first_host
        or __releases.releases | release_states != hostvars[site_app_first_host].__releases.releases | release_states
