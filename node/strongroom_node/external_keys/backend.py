"""The calls to one configured HSM or KMS, with a deadline, a limit on concurrency and verified signatures."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, Final

from cryptography.exceptions import InvalidSignature

from strongroom_node.external_keys.provider import (
    KeyClient,
    Provider,
    ProviderContext,
    parse_settings,
    translate_client_errors,
)
from strongroom_node.external_keys.records import describe_key
from strongroom_node.external_keys.signatures import build_signing_input, verify_signature
from strongroom_node.sdk.connections import HealthTracker
from strongroom_node.sdk.errors import BadRequest, ObjectUnusable, SystemRejected, Unavailable, UpstreamFailed
from strongroom_node.sdk.external_keys import ExternalKeyReplaced, ExternalPublicKey, SignatureScheme
from strongroom_node.sdk.system import SystemView

CALL_TIMEOUT_SECONDS: Final = 10.0
"""The timeout for a login and one operation. A smart card needs a few seconds, and a KMS some milliseconds."""

QUEUE_TIMEOUT_SECONDS: Final = 10.0
"""How long a call may be queued. With the call itself, this is well within a client's usual timeout of 60 s."""

INLINE_HASH_BYTES_MAX: Final = 64 << 10
"""The maximum input size to hash on the event loop. Up to this size, hashing is faster than switching to a thread."""

_RESPONSE_ERRORS: Final = (BadRequest, ObjectUnusable, SystemRejected, UpstreamFailed)


class KeyBackend:
    """The client for one revision of an HSM or KMS configuration.

    `raw_settings` are a key's unparsed settings. `key_name` is the name under which its failures are reported; it is
    empty for a key that is not registered yet.
    """

    def __init__(
        self,
        name: str,
        provider: Provider,
        client: KeyClient,
        system: SystemView,
        get_health_tracker: Callable[[], HealthTracker],
    ) -> None:
        """Wrap a client. `get_health_tracker` returns the current health tracker of the configuration."""
        self._name = name
        self._provider = provider
        self._client = client
        self._system = system
        self._get_health_tracker = get_health_tracker
        self._slots = asyncio.Semaphore(provider.concurrent_calls_max)

    async def fetch_public_key(self, raw_settings: dict[str, Any], *, key_name: str = "") -> ExternalPublicKey | None:
        """Return a key's public key, or None for a symmetric key."""
        async with self._call("public_key", key_name):
            return await self._client.fetch_public_key(parse_settings(self._provider.key_fields, raw_settings))

    async def sign(
        self,
        raw_settings: dict[str, Any],
        public_key: ExternalPublicKey,
        data: bytes,
        scheme: SignatureScheme,
        *,
        key_name: str,
    ) -> bytes:
        """Sign the data, and verify the signature with `public_key`. Raises ExternalKeyReplaced."""
        if len(data) <= INLINE_HASH_BYTES_MAX:
            signing_input = build_signing_input(public_key, data, scheme)
        else:
            signing_input = await self._system.run_blocking(build_signing_input, public_key, data, scheme)
        try:
            async with self._call("sign", key_name):
                signature = await self._client.sign(
                    parse_settings(self._provider.key_fields, raw_settings), signing_input
                )
            await self._system.run_blocking(verify_signature, signing_input, signature)
        except InvalidSignature:
            await self._require_same_key(raw_settings, public_key, key_name)
            reason = "the returned signature is invalid; the key may be restricted to another hash or padding"
            raise UpstreamFailed(self._format_error(reason)) from None
        except ObjectUnusable:
            raise
        except BadRequest, UpstreamFailed:  # a key of another type rejects the algorithm
            await self._require_same_key(raw_settings, public_key, key_name)
            raise
        return signature

    async def encrypt(
        self, raw_settings: dict[str, Any], plaintext: bytes, associated_data: bytes, *, key_name: str
    ) -> bytes:
        """Encrypt with a key."""
        async with self._call("encrypt", key_name):
            key = parse_settings(self._provider.key_fields, raw_settings)
            return await self._client.encrypt(key, plaintext, associated_data)

    async def decrypt(
        self, raw_settings: dict[str, Any], ciphertext: bytes, associated_data: bytes, *, key_name: str
    ) -> bytes:
        """Decrypt with a key."""
        async with self._call("decrypt", key_name):
            key = parse_settings(self._provider.key_fields, raw_settings)
            return await self._client.decrypt(key, ciphertext, associated_data)

    async def close(self) -> None:
        """Close the client's connections."""
        await self._client.close()

    async def _require_same_key(
        self, raw_settings: dict[str, Any], public_key: ExternalPublicKey, key_name: str
    ) -> None:
        current_key = await self.fetch_public_key(raw_settings, key_name=key_name)
        if type(current_key) is not type(public_key) or current_key != public_key:
            reason = "the key was replaced by a different key with the same name; restore it, or use a new reference"
            raise ExternalKeyReplaced(self._format_error(reason))

    @asynccontextmanager
    async def _call(self, operation: str, key_name: str) -> AsyncIterator[None]:
        health_tracker = self._get_health_tracker()
        health_tracker.require_reachable()
        with health_tracker.track_waiting():
            try:
                async with asyncio.timeout(QUEUE_TIMEOUT_SECONDS):
                    await self._slots.acquire()
            except TimeoutError:
                raise Unavailable(self._format_error("too many concurrent requests; timed out in the queue")) from None
        try:
            with (
                health_tracker.track_call(operation, object_name=key_name and describe_key(key_name)),
                translate_client_errors(),
            ):
                async with asyncio.timeout(CALL_TIMEOUT_SECONDS):
                    yield
        except _RESPONSE_ERRORS as error:
            error_type = next(kind for kind in _RESPONSE_ERRORS if isinstance(error, kind))
            raise error_type(self._format_error(error.messages[0])) from None
        except Unavailable as error:
            if type(error) is not Unavailable:  # the health tracker names the configuration in an outage
                raise
            raise Unavailable(self._format_error(error.messages[0])) from None
        finally:
            self._slots.release()

    def _format_error(self, reason: str) -> str:
        return f'the HSM or KMS "{self._name}": {reason}'


async def create_client(provider: Provider, raw_settings: dict[str, Any], context: ProviderContext) -> KeyClient:
    """Validate the settings of a configuration, and create its client. Raises BadRequest."""
    settings = parse_settings(provider.config_fields, raw_settings)
    return await context.system.run_blocking(provider.create_client, settings, context)


async def check_login(client: KeyClient) -> None:
    """Verify the credentials of a configuration that is not stored yet, and so has no health tracker."""
    try:
        with translate_client_errors():
            await asyncio.wait_for(client.check_login(), CALL_TIMEOUT_SECONDS)
    except TimeoutError:
        raise Unavailable(f"no response from the HSM within {CALL_TIMEOUT_SECONDS:.0f} seconds") from None
