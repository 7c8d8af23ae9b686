"""Converters of auth methods, one for each mount type."""
