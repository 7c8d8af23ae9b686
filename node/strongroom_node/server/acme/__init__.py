"""Listener certificates from an ACME CA, through HTTP-01. Only a server that has such a listener imports this."""
