"""Writes values in the syntax of the programs that read them."""
