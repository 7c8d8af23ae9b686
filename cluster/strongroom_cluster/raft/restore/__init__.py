"""Replacing a node's state: InstallSnapshot, snapshot restore, and recovery from quorum loss."""
