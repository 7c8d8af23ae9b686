"""A cluster over one PostgreSQL database, which stores the ordered log and snapshots of the state."""
