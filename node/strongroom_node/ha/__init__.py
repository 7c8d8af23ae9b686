"""High availability: request forwarding, the active node's duties, and cluster membership."""
