"""The dashboards, which Grafana and the bundled viewer display."""
