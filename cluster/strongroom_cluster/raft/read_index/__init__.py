"""Linearizable reads with Raft's ReadIndex protocol."""
