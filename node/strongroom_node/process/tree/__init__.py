"""The supervision of a program and its descendants, for `run` and the agent's `exec` (ADR 0121)."""
