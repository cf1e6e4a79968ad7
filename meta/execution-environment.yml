---
# Without this file, ansible-builder would impose the exact versions in requirements.txt on the other collections of an image.
version: 1
dependencies:
  python: meta/requirements.txt
  system: meta/bindep.txt
