"""The names in a release's directory that both the build and the readers of releases use."""

from __future__ import annotations

#: The archive from which the release was built, without logins.
KEPT_ARCHIVE = ".release.tar.gz"
