"""Encryption of values in transit's format: by the server, or with keys that this process caches."""
