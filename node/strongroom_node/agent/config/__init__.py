"""The configuration of the agent and the proxy: its schema, decoding, merging and validation."""
