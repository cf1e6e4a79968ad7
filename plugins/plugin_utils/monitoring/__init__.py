"""The dashboards, the runbooks' pages and the alerts' thresholds."""
