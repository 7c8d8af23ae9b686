"""The operator tools for KV secrets and mounts: search, move, share, undo, the trash and import."""
