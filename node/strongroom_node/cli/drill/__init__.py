"""The client side of `operator drill`: the load generator, the choice of target addresses, and the report."""
