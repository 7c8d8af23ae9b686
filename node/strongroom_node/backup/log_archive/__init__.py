"""The continuous, encrypted archive of the log: its format, its writer and its reader.

See docs/design/backups.md#the-log-archive.
"""
