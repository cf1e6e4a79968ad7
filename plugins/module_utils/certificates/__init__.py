"""Load renewed certificates into running services."""
