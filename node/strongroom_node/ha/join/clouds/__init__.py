"""The `aws`, `azure` and `gce` providers of `auto_join` (docs/design/seals.md#self-initialization)."""
