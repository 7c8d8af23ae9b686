"""`operator handback`: convert a snapshot into the storage of Vault or OpenBao. The server never imports this."""
