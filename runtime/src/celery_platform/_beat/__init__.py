"""Extensions of Celery beat: high availability, tick events, overdue entries and daylight saving time."""
