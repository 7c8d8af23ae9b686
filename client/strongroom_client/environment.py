"""Vault's environment variables: `BAO_X` is read first, then `VAULT_X`."""

from collections.abc import Mapping

from strongroom_client.errors import SettingsInvalid

TRUE_WORDS = frozenset({"1", "t", "T", "TRUE", "true", "True"})
FALSE_WORDS = frozenset({"0", "f", "F", "FALSE", "false", "False"})
PREFIXES = ("BAO_", "VAULT_")


def get_variable(environment: Mapping[str, str], name: str) -> str:
    """Return the value of `BAO_<name>`, else of `VAULT_<name>`, else an empty string.

    Whitespace is stripped, because sourcing a file with Windows line endings leaves a trailing carriage return.
    """
    for prefix in PREFIXES:
        value = environment.get(prefix + name, "").strip()
        if value:
            return value
    return ""


def is_true(environment: Mapping[str, str], name: str) -> bool:
    """Read a boolean variable, which is false if unset. Raises SettingsInvalid if the value is not a boolean."""
    value = get_variable(environment, name)
    if not value or value in FALSE_WORDS:
        return False
    if value in TRUE_WORDS:
        return True
    raise SettingsInvalid(f"could not parse VAULT_{name}: invalid boolean value")
