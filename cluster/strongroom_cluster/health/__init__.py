"""A node's conditions, and the handovers that they cause. See docs/design/consensus.md#conditions."""
