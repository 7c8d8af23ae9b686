"""Connections to a server: the blocking and the async transport, TLS and proxies."""
