"""`operator takeover`: convert the storage of Vault or OpenBao into ours, offline. The server never imports this."""
