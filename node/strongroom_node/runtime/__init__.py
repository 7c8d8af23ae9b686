"""A running node: its lifecycle (`Core`), its status, and its interface to the cluster."""
