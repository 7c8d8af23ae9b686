"""The HTTP server: listeners, sockets, TLS and client connections."""
