"""Request forwarding from standby nodes to the active node."""
