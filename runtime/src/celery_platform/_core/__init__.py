"""The building blocks that all layers share: the patch registry, message validation, secret masking and systemd notifications."""
