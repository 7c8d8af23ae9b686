"""`sys/trash`: restore or erase the secrets, mounts and namespaces that were deleted within the `undo_window`."""
