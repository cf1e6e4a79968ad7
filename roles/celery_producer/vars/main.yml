---
__celery_producer_url_variables: "{{ __celery_producer.cache_variables | combine(celery_app_broker_url_variables
  | celery_platform.stack._url_variables(celery_producer_broker_url, celery_producer_broker_password)) }}"
__celery_producer_host_files:
  - path: "{{ __celery_producer.package }}/celery_platform"
    source: "{{ 'runtime/src/celery_platform' | celery_platform.stack.collection_path }}"
    recursive: true
    only: true
  - path: "{{ __celery_producer.etc }}/credentials"
    # Not a byte more than the secret, as for the services.
    contents: "{{ __celery_producer.credentials }}"
    mode: "0600"
    directory_mode: "0700"
    only: true
    secret: true
  - {path: "{{ __celery_producer.etc }}/producer.env", template: producer.env.j2}
  - {path: "{{ __celery_producer.etc }}/secret.env", template: secret.env.j2, mode: "0600", secret: true}
  - {path: /usr/local/sbin/celery-producer-exec, template: celery-producer-exec.j2, mode: "0755"}
