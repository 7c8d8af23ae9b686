"""Initialization from the `initialize` stanzas (ADR 0064). Imported only by a node that may take part."""
