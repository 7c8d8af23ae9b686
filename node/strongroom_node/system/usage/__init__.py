"""Reports of usage: requests, leases by application, and the limits of namespaces."""
