"""Find and repair corruption with a node's own files: the live store, the checkpoint and the journal."""
