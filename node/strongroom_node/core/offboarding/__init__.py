"""Offboarding: find what a person holds (`holdings.py`), and revoke it (`service.py`). See ADR 0090."""
