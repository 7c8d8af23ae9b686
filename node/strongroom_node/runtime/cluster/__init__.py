"""The implementations of `ClusterBackend` for Raft and for databases."""
