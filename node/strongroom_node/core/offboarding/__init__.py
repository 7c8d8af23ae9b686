"""Offboarding: find what a person holds (`holdings.py`), and revoke it (`service.py`).

See docs/design/access.md#offboarding.
"""
