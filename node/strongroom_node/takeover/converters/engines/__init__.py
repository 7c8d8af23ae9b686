"""Converters of secrets engines, one for each mount type."""
