"""Consensus: the ordered log and its state machine."""
