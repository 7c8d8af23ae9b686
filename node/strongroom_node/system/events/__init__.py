"""The paths that report changes: `sys/events/` and `sys/watch`."""
