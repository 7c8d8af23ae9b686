"""Runs Vault and Strongroom against the fake clouds, and injects the same errors into the calls of both."""
