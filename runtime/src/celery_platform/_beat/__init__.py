"""Extensions of Celery beat: high availability, tick events and daylight saving time."""
