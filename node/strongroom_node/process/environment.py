"""The environment of the server's child processes."""

import os
from typing import Final

OOM_POLICY_VARIABLE: Final = "STRONGROOM_OOM_POLICY"
"""Repeats the unit's `OOMPolicy`, which systemd does not pass to a service."""

_INHERITED_PREFIXES: Final = ("PYTHON", "LD_LIBRARY_PATH", "HOME", "LANG", "LC_", OOM_POLICY_VARIABLE)


def build_child_environment() -> dict[str, str]:
    """Return the variables that a child needs to run this interpreter, without the server's credentials."""
    return {name: value for name, value in os.environ.items() if name.startswith(_INHERITED_PREFIXES)}
