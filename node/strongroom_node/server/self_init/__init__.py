"""Initialization from the `initialize` stanzas (ADR 0064). The server imports this package only if it has some."""
