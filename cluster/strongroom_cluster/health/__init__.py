"""A node's conditions, and the handovers that they cause. See ADR 0125."""
