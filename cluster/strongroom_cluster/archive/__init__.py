"""Snapshot archives for operators: a gzipped tar of the entire state, its checksums, and a MAC over them."""
