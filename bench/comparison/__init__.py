"""The parts of bench/peers.py. docs/peers.md describes the method."""
