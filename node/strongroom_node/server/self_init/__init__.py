"""Initialization from the `initialize` stanzas (ADR 0064). Imported only if the configuration has such stanzas."""
