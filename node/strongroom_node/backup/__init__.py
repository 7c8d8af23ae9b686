"""Backups on a running node: snapshots, their schedules and restores, object stores, and the log archive."""
