"""Copies of the whole store: their stream format, and staging one to replace the store."""
