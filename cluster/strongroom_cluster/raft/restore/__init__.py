"""Replacing a node's state: InstallSnapshot and snapshot restore."""
