"""The operator tools for policies: explain decisions, run tests, preview changes, and find who holds a policy."""
