"""How a restore treats an engine's records. See docs/design/backups.md#credentials-stay."""
