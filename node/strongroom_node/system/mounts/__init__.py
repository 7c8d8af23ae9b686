"""Secrets engines, auth methods, and the catalog of their types."""
