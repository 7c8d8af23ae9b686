"""Converters of auth methods."""
