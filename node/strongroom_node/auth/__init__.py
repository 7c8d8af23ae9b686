"""Auth methods: one package each, listed in `registry.py`."""
