---
# Lists the releases of the applications that their first hosts keep, which `make rollback` can go back to.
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

    - name: Show the releases
      celery_releases:
        application: "{{ celery_app_name }}"
        releases: "{{ celery_app_home }}/releases"
      register: __releases
      when: inventory_hostname == site_app_first_host

    - name: Show the releases
      ansible.builtin.debug:
        msg: "{{ celery_app_name }} on {{ inventory_hostname }}:\n{{ __releases.releases | release_table }}"
      when: inventory_hostname == site_app_first_host
