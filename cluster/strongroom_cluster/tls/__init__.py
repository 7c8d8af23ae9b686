"""Mutual TLS between the nodes of a cluster, for every kind of storage."""
