"""Loads and configures the user's application for each role: worker or beat, producer and monitor."""
