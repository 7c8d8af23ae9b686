"""Converters of secrets engines."""
