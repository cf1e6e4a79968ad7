"""Parses and validates an application's settings: its source, workers, commands and companions."""
