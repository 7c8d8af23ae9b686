"""The interface of a provider, which is the client of one kind of HSM or KMS."""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final, Protocol

from strongroom_node.external_keys.shared_login import SharedLogin
from strongroom_node.external_keys.signatures import SigningInput
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable, SystemRejected, SystemUnreachable, Unavailable
from strongroom_node.sdk.external_keys import ExternalPublicKey
from strongroom_node.sdk.fields import Field, coerce_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.system import SystemView
from strongroom_storage.seal.errors import SealError, SealRefused, SealUnavailable

type Settings = Mapping[str, Any]
"""The settings of an HSM or KMS, or of one of its keys, by field name. Omitted fields have their defaults."""

_KEY_STATE_PATTERN: Final = re.compile(r"KeyDisabled|(?:disabled|expired) key|FAILED_PRECONDITION(?!.*purpose)")
"""Matches the errors of Key Vault and Cloud KMS about a key's state. Their statuses, 403 and 400, have other uses."""


class KeyClient(Protocol):
    """The client for one configured HSM or KMS. Its caller enforces the deadline, and verifies signatures.

    Classify errors as in `sdk/connections.py`, and retry throttled calls. Raise SystemUnreachable only for a failure
    that affects all keys, because further calls then fail fast, and one key or caller could block all others.
    """

    async def check_login(self) -> None:
        """Verify the credentials, if that is possible without a key."""

    async def fetch_public_key(self, key: Settings) -> ExternalPublicKey | None:
        """Return the public key, or None for a symmetric key. Raises ObjectUnusable if it is missing or disabled."""

    async def sign(self, key: Settings, signing_input: SigningInput) -> bytes:
        """Return the signature, in DER for ECDSA."""

    async def encrypt(self, key: Settings, plaintext: bytes, associated_data: bytes) -> bytes:
        """Return the ciphertext, including its nonce."""

    async def decrypt(self, key: Settings, ciphertext: bytes, associated_data: bytes) -> bytes:
        """Return the plaintext."""

    async def close(self) -> None:
        """Close idle connections. Calls in flight complete."""


@dataclass(frozen=True, slots=True)
class ProviderContext:
    """The node's services for a client. `pkcs11_libraries` maps each configured library name to its path."""

    system: SystemView
    pkcs11_libraries: Mapping[str, str]
    shared_login: SharedLogin | None = None
    """None while a configuration is verified, before it is stored."""


@dataclass(frozen=True, slots=True)
class Provider:
    """A provider's declaration: `PROVIDER` in its module."""

    config_fields: Mapping[str, Field]
    key_fields: Mapping[str, Field]
    create_client: Callable[[Settings, ProviderContext], KeyClient]
    """Creates a client without calling the HSM. It runs in a thread. Raises BadRequest for invalid settings."""
    concurrent_calls_max: int = 32
    """The maximum number of concurrent calls from one process to one configured HSM or KMS.

    At 20 ms per call, 32 concurrent calls already exceed every cloud's default request quota.
    """
    check_write: Callable[[Request, Settings, Settings], None] | None = None
    """Checks a config write, given the stored and the new values as they were written. Raises BadRequest."""


def parse_settings(fields: Mapping[str, Field], values: dict[str, Any]) -> Settings:
    """Convert the values of a configuration or a key, and add the defaults. Raises BadRequest."""
    if unknown := sorted(values.keys() - fields.keys()):
        raise BadRequest(f"invalid keys: {', '.join(unknown)[:200]}; the plugin accepts {', '.join(fields)}")
    settings = {name: field.default for name, field in fields.items()} | coerce_fields(fields, values)
    for name, field in fields.items():
        if field.required and not settings[name]:
            raise BadRequest(f"missing required parameter '{name}'")
    return settings


@contextmanager
def translate_client_errors() -> Iterator[None]:
    """Translate seal and cloud errors into those of `KeyClient`. Providers reuse the clients of the seals."""
    try:
        yield
    except SealUnavailable as error:
        raise SystemUnreachable(str(error)) from None
    except SealRefused as error:
        raise SystemRejected(str(error)) from None
    except SealError as error:
        raise BadRequest(str(error)) from None
    except CloudError as error:
        if error.status == 404 or _KEY_STATE_PATTERN.search(error.messages[0]):
            raise ObjectUnusable(*error.messages) from None
        if error.code in {"ABORTED", "CANCELLED"} or "checksum" in error.reason:  # or corrupted in transit
            raise Unavailable(*error.messages) from None
        raise (SystemRejected if error.is_access_denied else BadRequest)(*error.messages) from None
