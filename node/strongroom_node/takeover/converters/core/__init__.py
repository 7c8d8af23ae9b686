"""Converters of the tables that the core owns."""
