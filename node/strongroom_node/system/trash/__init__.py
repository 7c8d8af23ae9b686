"""`sys/trash`: list, restore or erase what was deleted within the `undo_window`."""
