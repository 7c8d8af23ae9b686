"""The `initialize` stanza, in OpenBao's syntax: its requests (`stanza.py`) and their computed values (`sources.py`)."""
