"""Converters of what every namespace has: mounts, policies, settings and leases."""
