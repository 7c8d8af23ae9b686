"""The operator tools for policies: explain, test and try them, and find who holds them."""
