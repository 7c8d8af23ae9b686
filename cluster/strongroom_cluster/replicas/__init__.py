"""The comparison of replicas, and the quarantine and repair of one that differs.

See docs/design/storage.md#comparing-replicas.
"""
