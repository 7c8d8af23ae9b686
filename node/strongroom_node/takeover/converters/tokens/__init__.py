"""The converters of tokens and of what they own: leases and cubbyholes."""
