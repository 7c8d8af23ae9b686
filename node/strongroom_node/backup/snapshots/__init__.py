"""Snapshots for operators: saving, scheduling and restoring them."""
