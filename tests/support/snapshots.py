"""A snapshot of a running lab, which includes the secrets and certificates in its inventory."""

from __future__ import annotations

import shutil
from pathlib import Path

from support.released_site import BIN, run


class Snapshot:
    """Saves and restores the lab of an inventory. `folder` is a private directory for the inventory's generated files."""

    def __init__(self, inventory: Path, folder: Path) -> None:
        self.inventory, self.copy = inventory, folder / "inventory"

    @property
    def exists(self) -> bool:
        """Whether `save` has been called."""
        return self.copy.exists()

    def save(self) -> None:
        """Replace the snapshot. The hosts reboot."""
        self._set_lab("saved")
        shutil.rmtree(self.copy, ignore_errors=True)
        for name in self._generated_files():
            (self.copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(self.inventory / name, self.copy / name)

    def restore(self) -> None:
        """Return the hosts and the inventory to the snapshot. Files that git tracks are left alone."""
        for name in self._generated_files():
            (self.inventory / name).unlink()
        for file in filter(Path.is_file, self.copy.rglob("*")):
            target = self.inventory / file.relative_to(self.copy)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(file, target)
        self._set_lab("restored")

    def _generated_files(self) -> list[str]:
        return run("git", "ls-files", "--others", "--ignored", "--exclude-standard", cwd=self.inventory).splitlines()

    def _set_lab(self, state: str) -> None:
        run(BIN / "ansible-playbook", "-i", self.inventory, "playbooks/lab.yml", "-e", f"lab_state={state}")
