"""The time that a node uses: its system clock, unless the other members' clocks contradict it.

See docs/design/consensus.md#cluster-time.
"""
