"""The HTTP layer: listeners, the wire protocol, JSON decoding and encoding, and status codes."""
