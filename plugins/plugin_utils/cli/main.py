"""Forwards the installed launchers of 0.5.0 and earlier to celery_stack/."""

import runpy
from pathlib import Path

main = runpy.run_path(str(Path(__file__).resolve().parents[3] / "celery_stack/start.py"))["main"]
