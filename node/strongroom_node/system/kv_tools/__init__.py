"""The operator tools for KV secrets and mounts: search, move, undo, the trash and import."""
