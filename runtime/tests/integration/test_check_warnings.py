"""`check` warns about likely mistakes in the application and its settings. The deploy shows its warnings."""

import re

from support.sites import Site, cli


def test_check_names_every_unused_pattern(site: Site, redis_url: str) -> None:
    site.write("from celery import Celery\napp = Celery('shop', include=['billing'])")
    (site.folder / "billing.py").write_text("from shop import app\n@app.task\ndef charge(): pass\n@app.task\ndef refund(): pass")
    site.set(
        broker_url=f"{redis_url}/0",
        routes='{"celery.*": {"queue": "default"}, "shop.mail": {"queue": "default"}}',
        retry_tasks='["billing.*", "billing.charge", "shop.*"]',
        breakers='{"celery.*": {"failures": 3, "reset": 60}}',
        rate_limits='{"billing.charge": "1/s", "billing.*": "2/s", "billing.refund": "3/s"}',
        concurrency_limits='{"Billing.*": 1}',
    )
    assert re.findall(r"^Warning: the pattern (.*?)\. ", cli(site, "check").stderr, re.MULTILINE) == [
        "'shop.mail' in routes matches no task of shop:app",
        "'shop.*' in retry_tasks matches no task of shop:app",
        "'celery.*' in breakers matches no task of shop:app",
        "'billing.refund' in rate_limits applies to no task, because 'billing.*' matches first",
        "'Billing.*' in concurrency_limits matches no task of shop:app",
    ]


def test_check_warns_about_missing_tasks_and_django_debug(site: Site, redis_url: str) -> None:
    site.write("from celery import Celery\nfrom django.conf import settings\nsettings.configure(DEBUG=True)\napp = Celery('shop')")
    site.set(broker_url=f"{redis_url}/0")
    warnings = cli(site, "check").stderr
    assert "Warning: the application has no tasks" in warnings
    assert "Warning: Django's DEBUG is on" in warnings
