"""Certificates, keys, hashes and one-time passwords."""
