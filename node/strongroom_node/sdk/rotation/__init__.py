"""Crash-safe rotation of account passwords and of a mount's root credential, and its schedules."""
