"""Converters from the records of Vault and OpenBao to ours. `registry.py` lists them."""
