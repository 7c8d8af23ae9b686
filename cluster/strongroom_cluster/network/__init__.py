"""The cluster port: its listener, the connections to peers, and the join protocol."""
