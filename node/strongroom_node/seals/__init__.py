"""Seals, which protect the root key. `registry.py` lists them."""
