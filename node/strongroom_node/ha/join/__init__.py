"""Joining a cluster: the side of the new node and the side of the active node."""
