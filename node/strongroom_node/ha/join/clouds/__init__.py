"""The `aws`, `azure` and `gce` providers of `auto_join` (ADR 0064)."""
