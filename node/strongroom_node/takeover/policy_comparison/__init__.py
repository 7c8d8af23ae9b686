"""Find the requests that the same policies decide differently here and in Vault or OpenBao. See ADR 0120."""
