"""The client side of `operator drill`: the load, its route, and the report."""
