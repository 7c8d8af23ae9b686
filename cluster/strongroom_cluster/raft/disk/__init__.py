"""A node's persistent Raft state (log, term, vote and watermarks), its disk space, and recovery from quorum loss."""
