"""Mounts: their table, their management, their types, and the router from paths to engines."""
