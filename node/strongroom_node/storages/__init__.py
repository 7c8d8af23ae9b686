"""The storage types that a node can open from its configuration."""
