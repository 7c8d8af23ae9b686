"""Keys that stay in an HSM or a KMS: their records, the providers that reach them, and their use by mounts."""
