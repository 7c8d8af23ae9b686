"""The audit device types, one per module, listed in `registry`."""
