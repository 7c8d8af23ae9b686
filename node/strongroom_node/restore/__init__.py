"""A restore undoes data, and not decisions for safety: apply the later ones to an earlier state before it serves.

The *restored* state is that of the snapshot, and the *current* state is the one that it replaces.
See docs/design/backups.md#decisions-survive.
"""
