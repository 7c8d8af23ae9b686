"""Deadlines for disk operations, and what a node does when its disk hangs or is slow. See ADR 0073."""
