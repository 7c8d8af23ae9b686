"""Tokens: formats, records, batch tokens, roles, TTLs and the tree of parent and child tokens."""
