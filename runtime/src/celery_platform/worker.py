"""The application that the services run: `celery -A celery_platform.worker:app …`.

It is the user's own application, named by CELERY_PLATFORM_APPLICATION, with this package's behaviour added.
"""

from __future__ import annotations

from celery_platform import application, deprecated, loading

deprecated.forward(__name__)

# The units do not restart a service that ends with EX_CONFIG.
with application.explained():
    app = loading.load_worker()
