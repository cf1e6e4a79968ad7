"""`celery-stack console`: web pages for the on-call operations, served on the operator's machine."""
