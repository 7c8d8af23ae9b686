"""Read a cloud's environment variables. An empty one, as templates leave it, counts as unset."""

import os


def read_variable(*names: str) -> str:
    """Return the first of these variables that is set, or ""."""
    return next(filter(None, map(os.environ.get, names)), "")


def is_variable_true(name: str) -> bool:
    """Return whether a variable has one of the spellings of true."""
    return read_variable(name).lower() in {"1", "true", "on", "yes", "y"}
