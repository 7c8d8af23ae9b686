"""Replication between sites: a secondary cluster follows a primary by log shipping, and can take over."""
