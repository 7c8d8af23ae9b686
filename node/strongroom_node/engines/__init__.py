"""Secrets engines: one package each, listed in `registry.py`."""
