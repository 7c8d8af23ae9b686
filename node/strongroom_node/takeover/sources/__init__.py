"""Readers of a Vault or OpenBao storage.

Each yields (key, ciphertext) pairs and never writes. The keys below `core/` come together and early, so that wrong
unseal keys are rejected before the rest is copied.
"""
