"""Functions that parse, validate and format settings. The model calls them, and each module's FilterModule exposes them to templates."""
