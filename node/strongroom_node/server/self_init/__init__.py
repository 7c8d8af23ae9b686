"""Initialization from the `initialize` stanzas. Imported only by a node that may take part.

See docs/design/seals.md#self-initialization.
"""
