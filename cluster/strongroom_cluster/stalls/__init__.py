"""Stall notices: how a node whose event loop is busy keeps its role. See ADR 0049."""
