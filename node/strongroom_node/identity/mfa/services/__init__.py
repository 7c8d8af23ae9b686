"""External MFA services. The service prompts the user's device while the login waits for the result."""

from importlib import import_module
from typing import Final

from strongroom_node.identity.mfa.services.service import FactorValidator

_MODULES: Final = ("duo", "okta", "pingid")
"""One module per method type, imported on first use."""


def load_validator(method_type: str) -> FactorValidator:
    """Return the validation function of a method type. Raise KeyError if the type is unknown."""
    if method_type not in _MODULES:
        raise KeyError(method_type)
    validator: FactorValidator = import_module(f"{__name__}.{method_type}").validate_factor
    return validator
