"""The paths below `sys/events/`."""
