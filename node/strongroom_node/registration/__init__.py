"""`service_registration`: publish this node's state, so that clients can discover the active node."""
