"""The DNS providers that fulfill DNS-01 challenges."""
