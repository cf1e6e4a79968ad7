---
celery_app_name: shop
celery_app_redis_password: "{{ vault_shop_redis_password }}"
