"""The SDK for writing secrets engines, auth methods, seals and audit devices. `api.py` is the part for plugins."""
