"""Advises on an import that has failed, so that each missing package does not cost another run of `init`."""

from __future__ import annotations

import re
import sys

from . import manifests
from .installation import Installation
from .questions import INIT, listed

#: Matches the error for a whole package, with the file that imports it if that is known.
ERROR = re.compile(r"ModuleNotFoundError(?: \((.+):\d+\))?: No module named '(\w+)'")
#: An indented import may be optional.
UNCONDITIONAL_IMPORT = re.compile(r"(?m)^(?:from|import) +(\w+)")


def advice(installation: Installation, error: str) -> str:
    """Return further lines for an error: the file's other missing imports, and other files that declare dependencies."""
    if not (found := ERROR.match(error)):
        return ""
    top, lines = installation.directory, []
    if found[1] and (file := top / found[1]) in installation.files:
        present = {path.name.partition(".")[0] for path in installation.venv.glob("lib/*/site-packages/*")}
        present |= {part.removesuffix(".py") for own in installation.files for part in own.relative_to(top).parts}
        imports = dict.fromkeys(UNCONDITIONAL_IMPORT.findall(file.read_text("utf-8-sig", "replace")))
        if others := [name for name in imports if name not in {found[2], *present, *sys.stdlib_module_names}]:
            lines.append(f"These imports of that file appear to be missing too: {listed(others)}.")
    if used := installation.requirements_file:
        for other in [name for name in manifests.SUPPORTED if name != used and (top / name).is_file()][:1]:
            lines.append(f"The dependencies came from {used}. To use another file, run `{INIT} --requirements {other}`.")
    return "".join(f"\n{line}" for line in lines)
