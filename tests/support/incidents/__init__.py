"""The harness of tests/incidents."""
