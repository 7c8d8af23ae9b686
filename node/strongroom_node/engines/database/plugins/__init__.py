"""Database plugins: each module defines a `PLUGIN` and is listed in `registry.py`."""
