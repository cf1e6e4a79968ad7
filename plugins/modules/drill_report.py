#!/usr/bin/python
"""Ansible module `drill_report`: what a fault did to a stream of tasks, as a page with plots. Runs on the controller."""

from __future__ import annotations

DOCUMENTATION = r"""
module: drill_report
short_description: Write an HTML report on a stream of tasks during a failure drill (internal)
description: Reports lost, refused, duplicated and delayed tasks in a table, and plots throughput and latency over time.
options:
  tasks: {description: The output of C(celery-platform stream)., type: list, elements: dict, required: true}
  periodic: {description: The output of C(celery-platform periodic list --json) afterwards. Empty if that failed., type: dict}
  title: {description: The title of the report., type: str, required: true}
  begun: {description: "The start of the fault, in seconds since the epoch.", type: float, required: true}
  ended: {description: "The end of the fault, in seconds since the epoch.", type: float, required: true}
  dest: {description: "Directory for C(index.html), C(plot.svg) and C(plot.png).", type: path, required: true}
author: Celery Platform
"""

RETURN = r"""
summary:
  description: The figures of the report, by label.
  returned: always
  type: dict
path:
  description: The page.
  returned: always
  type: str
"""

import html
import os
from itertools import pairwise
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.probes import drill_figures

#: Seconds without the end of a task from which on tasks count as standing still.
PAUSE = 1
PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>{title}</title>
<style>
:root {{ color-scheme: light dark }}
body {{ font: 16px/1.5 system-ui, sans-serif; max-width: 60rem; margin: 2rem auto; padding: 0 1rem }}
table {{ border-collapse: collapse }} td {{ padding: .2rem 1.5rem .2rem 0; border-bottom: 1px solid #8884 }}
td + td {{ text-align: right; font-variant-numeric: tabular-nums }}
img {{ width: 100%; background: white; border-radius: 4px }}
</style>
<h1>{title}</h1>
<table>{rows}</table>
<p><img src="plot.svg" alt="Tasks completed per second and task latency, before and after the fault">
"""


def figures(tasks: list[dict[str, Any]], begun: float) -> dict[str, str]:
    """Return what is to be known of a stream: what was lost, refused and run twice, and how long tasks stood still."""
    taken = [task for task in tasks if not task["error"]]
    done = sorted(task["done"] for task in taken if task["done"])
    pauses = [(later - earlier, later) for earlier, later in pairwise(done) if later > begun]
    longest, over = max(pauses, default=(0, begun))
    late = sorted(drill_figures.latency(task) for task in taken if task["done"])
    return {
        "sent and acknowledged": str(len(taken)),
        "refused by the broker": str(len(tasks) - len(taken)),
        "lost": str(len(taken) - len(done)),
        "run more than once": str(sum(task["again"] for task in taken)),
        "longest gap between completed tasks": f"{longest:.1f} s",
        "tasks resumed after": f"{over - begun:.1f} s" if longest >= PAUSE else "no pause",
        "longest publish": f"{max((task['took'] for task in tasks), default=0):.1f} s",
        "median latency (due to completed)": f"{late[len(late) // 2]:.2f} s" if late else "-",
        "maximum latency (due to completed)": f"{late[-1]:.1f} s" if late else "-",
    }


def plot(tasks: list[dict[str, Any]], begun: float, ended: float, dest: str) -> None:
    """Draw tasks that ended each second, and the time that each took, as plot.svg and plot.png."""
    import matplotlib

    matplotlib.use("Agg")
    from matplotlib import pyplot

    start = min(task["due"] for task in tasks)
    done = [(task["due"] + task.get("delay", 0) - start, task["done"] - start) for task in tasks if task["done"]]
    seconds = int(max(end for _, end in done)) + 1 if done else 1
    figure, (flow, delay) = pyplot.subplots(2, 1, sharex=True, figsize=(10, 6), layout="constrained")
    flow.hist([end for _, end in done], bins=range(seconds + 1), color="#3b7dd8")
    flow.set_ylabel("tasks completed per second")
    delay.scatter([due for due, _ in done], [end - due for due, end in done], s=6, color="#3b7dd8")
    refused = [task["due"] - start for task in tasks if task["error"]]
    delay.scatter(refused, [0] * len(refused), s=20, marker="x", color="#c0392b", label="refused")
    delay.set_ylabel("latency in seconds (due to completed)")
    delay.set_xlabel("seconds since the first task")
    for axes in (flow, delay):
        axes.axvspan(begun - start, max(ended - start, begun - start + 0.2), color="#c0392b", alpha=0.25, label="fault")
        axes.grid(alpha=0.3)
    flow.legend(loc="upper right")
    for suffix in ("svg", "png"):
        figure.savefig(os.path.join(dest, f"plot.{suffix}"))


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {
            "tasks": {"type": "list", "elements": "dict", "required": True},
            "periodic": {"type": "dict"},
            "title": {"type": "str", "required": True},
            "begun": {"type": "float", "required": True},
            "ended": {"type": "float", "required": True},
            "dest": {"type": "path", "required": True},
        }
    )
    tasks, title, begun, ended, dest = (module.params[name] for name in ("tasks", "title", "begun", "ended", "dest"))
    if not tasks:
        module.fail_json(msg="No task was sent.")
    os.makedirs(dest, exist_ok=True)
    summary = figures(tasks, begun) | drill_figures.delayed_figures(tasks)
    if (periodic := module.params["periodic"]) is not None:
        summary["due periodic entries that succeeded"] = drill_figures.periodic_figure(periodic, begun)
    try:
        plot(tasks, begun, ended, dest)
    except ImportError as error:
        module.fail_json(msg=f"{error}. Install the extra celery-stack[drill], or in a clone run `make drill`.")
    rows = "".join(f"<tr><td>{html.escape(name)}<td>{html.escape(value)}" for name, value in summary.items())
    with open(os.path.join(dest, "index.html"), "w", encoding="utf-8") as page:
        page.write(PAGE.format(title=html.escape(title), rows=rows))
    module.exit_json(changed=True, summary=summary, path=os.path.join(dest, "index.html"))


if __name__ == "__main__":
    main()
