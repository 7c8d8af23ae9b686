"""The time that a node uses: its system clock, unless the other members' clocks contradict it (ADR 0124)."""
