---
- name: Restart the services whose settings have changed
  systemd_units:
    transaction: ["{{ __celery_producer_transaction }}"]
    units: "{{ celery_producer_units | entries('name', files=__celery_producer_files, state='kept') }}"
  when:
    - celery_producer_units | length > 0
    - celery_producer_restart
  tags: [celery_producer]
