"""Deadlines for disk operations, and the detection of a disk that hangs or is slow. See ADR 0049."""
