"""External MFA services. The service prompts the user's device while the login waits for the result."""

from importlib import import_module
from typing import Final

from strongroom_node.identity.mfa.services.service import FactorValidator

_MODULES: Final = ("duo", "okta", "pingid")
"""One module per method type, imported on first use."""


def load_validator(kind: str) -> FactorValidator:
    """Return the validation function of a method type. Raise KeyError if the type is unknown."""
    if kind not in _MODULES:
        raise KeyError(kind)
    confirm: FactorValidator = import_module(f"{__name__}.{kind}").confirm
    return confirm
