"""The shop's user accounts."""
