"""JWT verification for auth methods: signatures, registered claims, and key sets fetched from an issuer."""
