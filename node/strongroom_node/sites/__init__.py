"""DR replication between sites (clusters): a secondary follows a primary by log shipping, and can be promoted."""
