"""The stored configurations and keys of one namespace."""

from typing import Any, Final

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.records import Records

PREFIX: Final = "external-keys/"


class ProviderConfig(msgspec.Struct, frozen=True, kw_only=True):
    """How to reach one HSM or KMS. `values` are the provider's settings, as the operator wrote them."""

    plugin: str
    values: dict[str, Any]

    def __repr__(self) -> str:
        """Omit the credentials."""
        return f"<ProviderConfig {self.plugin}>"


class KeyMapping(msgspec.Struct, frozen=True, kw_only=True):
    """One key in an HSM or KMS, and the mounts that may use it."""

    values: dict[str, Any]
    grants: dict[str, str] = {}
    """Maps the path of each mount that may use the key to that mount's UUID.

    Without the UUID, a mount that is later enabled at the same path could use the key, for example a CA's signing key.
    """


class LoginOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """Whether an HSM accepted the PIN of a configuration. `error` is empty if it did."""

    config_digest: bytes
    """Identifies the configuration, because an older node changes that without deleting this record."""
    error: str = ""


LOGINS: Final = Records("logins/", LoginOutcome)
CONFIGS: Final = Records("configs/", ProviderConfig)
KEYS: Final = Records("keys/", KeyMapping)
"""The key mappings, each stored under `<config name>/<key name>`."""


def describe_key(name: str) -> str:
    """Return the name of a registered key in its configuration's health tracker."""
    return f'key "{name}"'


def parse_reference(reference: str) -> tuple[str, str]:
    """Return the names of the configuration and of the key. Raises BadRequest."""
    config_name, _, key_name = reference.partition(":")
    if not (is_name(config_name) and is_name(key_name)):
        raise BadRequest('invalid key reference: must be "<config name>:<key name>"')
    return config_name, key_name
