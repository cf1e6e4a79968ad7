"""The repository from which the scenario `cluster` is deployed.

    python -m support.team_repository

creates it from molecule/cluster/repository and the tarball of the checkout, and runs its site.yml.
"""

import shutil

from support import REPOSITORY
from support.collection import Project

SCENARIO = REPOSITORY / "molecule/cluster"
FOLDER = REPOSITORY / ".lab/team-repository"


def project():
    return Project(FOLDER)


def deploy(*options):
    """Run the team's site.yml, and return the names of the tasks that changed something."""
    return project().play("site.yml", "-i", SCENARIO / "inventory", *options)


if __name__ == "__main__":
    shutil.rmtree(FOLDER, ignore_errors=True)
    team = project()
    shutil.copytree(SCENARIO / "repository", team.folder, dirs_exist_ok=True)
    team.install(team.build())
    assert deploy()
