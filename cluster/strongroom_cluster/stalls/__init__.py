"""Stall notices: how a node whose event loop is busy keeps its role. See docs/design/consensus.md#stall-notices."""
