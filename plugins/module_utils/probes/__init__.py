"""Read-only inspections of a host. Each has a module's `ARGUMENTS` and a function `probe`, so that one process can run them all."""
