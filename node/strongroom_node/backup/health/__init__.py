"""The active node's periodic check that each backup can still be recovered, and its repair.

See docs/design/backups.md#the-backup-check.
"""
