"""The cryptographic operations of key versions: ciphers, signatures and key derivation."""
