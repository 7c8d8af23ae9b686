"""The periodic exchange of reports between the members of a cluster (docs/design/consensus.md#the-peer-exchange)."""
