"""The catch-up of a cluster on hold with a newer snapshot of the Vault that it took over."""
