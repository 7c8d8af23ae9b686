"""Mounts: their table, their types, their engines' view of the node, and the router from paths to engines."""
