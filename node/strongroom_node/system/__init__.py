"""The `sys/` API, one module per group of paths."""
