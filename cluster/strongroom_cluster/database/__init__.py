"""A cluster over one SQL database, which stores the ordered log and snapshots of the state."""
