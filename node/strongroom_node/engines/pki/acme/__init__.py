"""ACME (RFC 8555): automated certificate issuance for web servers."""
