"""The core's view of its cluster: one interface, its implementations for Raft and databases, and joining."""
