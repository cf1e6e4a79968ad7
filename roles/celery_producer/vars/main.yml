---
__celery_producer_url_variables: "{{ __celery_producer.cache_variables | combine(celery_app_broker_url_variables
  | celery_platform.stack._url_variables(celery_producer_broker_url, celery_producer_broker_password)) }}"
