"""Judge a scenario by its JUnit report, because Molecule also passes when every test was skipped or none was found."""

import sys
import xml.etree.ElementTree as ET
from pathlib import Path


def main(report: Path) -> None:
    """Print the number of tests. Exit with the reasons unless at least one test ran and every selected test passed."""
    if not report.exists():
        sys.exit(f"No test ran: {report} does not exist.")
    cases = list(ET.parse(report).iter("testcase"))
    problems = [
        f"== {outcome.tag.upper()} {case.get('classname')}::{case.get('name')}\n{(outcome.text or '')[-3000:]}"
        for case in cases
        for outcome in case
        if outcome.tag in ("failure", "error", "skipped")
    ]
    if problems or not cases:
        sys.exit("\n".join(problems) or f"No test ran: {report} is empty.")
    print(len(cases))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
