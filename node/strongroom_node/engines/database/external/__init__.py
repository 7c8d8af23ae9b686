"""Connections that an external plugin serves, through version 5 of Vault's database plugin protocol."""
