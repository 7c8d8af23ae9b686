"""The active node's periodic check that each backup can still be recovered, and its repair (ADR 0107)."""
