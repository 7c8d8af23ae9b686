"""The HTTP edge: listeners, the wire protocol, JSON decoding and encoding, and status codes."""
