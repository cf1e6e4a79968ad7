"""The parts of bench/peers.py. docs/explanation/peers.md describes the method."""
