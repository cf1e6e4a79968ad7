"""A Flask factory that follows Flask's manual. Its tasks need the application context."""

from celery import Celery, Task, shared_task
from flask import Flask, current_app


@shared_task(name="accounts.tasks.count_users")
def count_users() -> int:
    """Return the number of users."""
    return len(current_app.config["USERS"])


def create_app() -> Flask:
    """Return the application, with Celery as an extension."""
    app = Flask(__name__)
    app.config["USERS"] = []

    class ContextTask(Task):
        def __call__(self, *args: object, **kwargs: object) -> object:
            with app.app_context():
                return self.run(*args, **kwargs)

    celery = app.extensions["celery"] = Celery(app.name, task_cls=ContextTask)
    celery.config_from_object({"beat_schedule": {"census": {"task": "accounts.tasks.count_users", "schedule": 10}}})
    celery.set_default()
    return app
