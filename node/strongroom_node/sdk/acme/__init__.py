"""The ACME client (RFC 8555) of the engine `pki-external-ca` and of listeners. It is not part of the plugin API."""
