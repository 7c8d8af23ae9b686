"""Read audit logs on this machine, for `audit verify` and `policy try`."""
