"""Controls how messages and results are encoded: encryption, redaction of arguments, and decompression limits."""
