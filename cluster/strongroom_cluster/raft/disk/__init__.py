"""A node's persistent Raft state (log, term, vote and watermarks), and the handling of full disks."""
