"""Open a backup offline: verify it, or rebuild a cluster from it into an empty storage (`operator recover`)."""
