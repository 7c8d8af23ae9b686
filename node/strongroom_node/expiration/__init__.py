"""Leases: their storage, renewal, expiry and revocation."""
