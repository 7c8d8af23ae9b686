"""Snapshot verification: proves that a snapshot can be restored, decrypted and read, on a scratch copy of it."""
