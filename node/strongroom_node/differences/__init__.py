"""The table of our differences from Vault and OpenBao, for the manual, the takeover and the handback."""
