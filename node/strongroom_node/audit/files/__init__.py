"""The files of a `file` audit device: their rotation, and the reader that the server and the CLI share.

See docs/design/audit-and-tools.md#rotation-and-retention.
"""
