"""Backups: a schedule's settings, the assessment of its backups, and snapshot files."""
