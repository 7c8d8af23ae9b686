"""Workers: additional processes that serve client requests, so that a node can use several CPU cores."""
