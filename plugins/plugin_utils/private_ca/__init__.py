"""The private CA on the controller: its files, its location, and the checks before it signs."""
