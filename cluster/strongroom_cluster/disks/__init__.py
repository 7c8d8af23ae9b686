"""Deadlines for disk operations, and the detection of a disk that hangs or is slow.

See docs/design/consensus.md#hung-and-slow-disks.
"""
