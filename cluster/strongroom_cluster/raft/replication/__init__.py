"""Log replication with AppendEntries, on the leader and on followers, and the ReadIndex protocol."""
