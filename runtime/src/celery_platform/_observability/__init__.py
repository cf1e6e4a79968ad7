"""Reports what services do, through logs, events, alerts, stack dumps and OpenTelemetry."""
