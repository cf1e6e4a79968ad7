"""The script that builds the image of a lab's hosts."""

import os
import subprocess

from support import REPOSITORY

SCRIPT = REPOSITORY / "roles/lab/files/build-image.sh"
#: An image is a file. Another lab builds the same image between the first lab's import and its tag.
PODMAN = """#!/bin/bash
last=${*: -1}
case "$1 $2" in
  "image exists") test -e "$last" ;;
  "image rm") rm -f "$last" ;;
  "import "*) touch "$last"; [ -n "$IS_OTHER_LAB" ] || IS_OTHER_LAB=yes bash "$SCRIPT" ;;
  "tag "*) cp "$2" "$last" ;;
  *) exit 1 ;;
esac
"""


def test_two_labs_can_build_the_same_image_at_once(tmp_path):
    programs, images = tmp_path / "bin", tmp_path / "images"
    programs.mkdir()
    images.mkdir()
    for name, text in {"podman": PODMAN, "mmdebstrap": "#!/bin/sh\n"}.items():
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    variables = dict.fromkeys(("BASE_IMAGE", "RELEASE", "COMPONENTS", "PRELOADED", "LABEL"), "")
    variables |= {"PLAIN_IMAGE": "trixie", "SCRIPT": str(SCRIPT), "PATH": f"{programs}:{os.defpath}"}

    subprocess.run(["bash", SCRIPT], cwd=images, env=variables, check=True)

    assert [image.name for image in images.iterdir()] == ["trixie"]
