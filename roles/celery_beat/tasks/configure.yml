---
- name: Configure the beat unit
  celery_platform.stack.config_files:
    files:
      - {path: "{{ site_app_next }}/units/{{ site_app_units }}-beat.{{ site_app_unit_type }}", template: celery-beat.service.j2}
      # systemd creates it for a service of the host.
      - path: "/var/lib/celery-beat/{{ celery_app_name }}"
        state: directory
        owner: "{{ celery_app_user }}"
        group: "{{ celery_app_user }}"
        mode: "0700"
        when: "{{ site_app_in_container }}"
