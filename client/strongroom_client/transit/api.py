"""Requests to a transit mount, and the translation of their errors."""

import re
from binascii import a2b_base64
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

from strongroom_client.errors import ContentInvalid, NotFound, RequestRejected, ResponseInvalid, SettingsInvalid
from strongroom_client.session import Session
from strongroom_client.transit.items import Item, check_key_name, encode_base64

type Operation = Literal["encrypt", "decrypt", "hmac", "rewrap"]

type BatchOutcome = tuple[list[Any], ContentInvalid | None]
"""The results up to the first invalid item, and that item's error."""

_NO_UPSERT: Final = "existing-key-only"
"""A key type that no server knows. Encrypting thus never creates a misspelled or erased key, whatever the policy."""

_RESULT_FIELDS: Final = frozendict(encrypt="ciphertext", decrypt="plaintext", hmac="hmac", rewrap="ciphertext")
_KEY_MISSING: Final = re.compile(rf"encryption key not found|soft-deleted|unknown key type {_NO_UPSERT}")
_NO_CIPHER: Final = "encryption not supported for the key"
_VALUE_INVALID: Final = re.compile(r"ciphertext|message authentication failed|key version|version is too old")
"""A 400 can also be a failed login, which an application must not take for a corrupt value."""


class TransitAPI:
    """The routes of one mount. None of them changes anything, so each request is retried like a read."""

    def __init__(self, session: Session, mount: str) -> None:
        self._session = session
        self._mount = mount

    async def run(self, operation: Operation, name: str, item: Item) -> Any:
        """Process one item on the server."""
        body = _encode_item(operation, item) | _build_options(operation, item)
        return _decode_result(operation, await self._request("PUT", operation, name, body))

    async def run_batch(self, operation: Operation, name: str, items: Sequence[Item]) -> BatchOutcome:
        """Process several items in one request."""
        body = {"batch_input": [_encode_item(operation, item) for item in items], **_build_options(operation, items[0])}
        if operation in {"encrypt", "decrypt"}:
            body["partial_failure_response_code"] = 200
        try:
            try:
                results = (await self._request("PUT", operation, name, body)).get("batch_results")
            except RequestRejected as error:
                if error.status == 400:  # if every item fails, the response has no `errors` that say why
                    await self.run(operation, name, items[0])
                raise
        except ContentInvalid as error:
            return [], error
        if not isinstance(results, list) or len(results) != len(items):
            raise ResponseInvalid(f"the response from {self._mount}/{operation} lacks a result for each item")
        values: list[Any] = []
        for result in results:
            if message := result.get("error"):
                self._check_key_exists(name, message)
                return values, ContentInvalid(f"{self._mount}/{operation}/{name}: {message}")
            values.append(_decode_result(operation, result))
        return values, None

    async def read(self, route: str, name: str, retries: int | None) -> dict[str, Any]:
        """Read a key's settings or its export."""
        return await self._request("GET", route, name, retries=retries)

    async def _request(
        self, method: str, route: str, name: str, body: Any = None, retries: int | None = None
    ) -> dict[str, Any]:
        check_key_name(name)
        path = f"{self._mount}/{route}/{name}"
        try:
            return (await self._session.request(method, path, body, idempotent=True, retries=retries)).data()
        except RequestRejected as error:
            message = "; ".join(error.errors)
            self._check_key_exists(name, message)  # OpenBao reports a soft-deleted key with a 500
            if error.status == 400 and _VALUE_INVALID.search(message):
                raise ContentInvalid(f"{path}: {message}") from None
            if _NO_CIPHER in message:
                raise SettingsInvalid(f"{path}: {_NO_CIPHER}") from None
            raise

    def _check_key_exists(self, name: str, message: str) -> None:
        if _KEY_MISSING.search(message):
            raise NotFound(f"{self._mount}/keys/{name}: the key does not exist, or is deleted", status=404) from None


def _encode_item(operation: Operation, item: Item) -> dict[str, Any]:
    value, associated_data, _ = item
    if operation == "hmac":
        return {"input": encode_base64(value)}
    if operation == "encrypt":
        return {"plaintext": encode_base64(value), "associated_data": encode_base64(associated_data)}
    return {"ciphertext": value, "associated_data": encode_base64(associated_data)}


def _build_options(operation: Operation, item: Item) -> dict[str, Any]:
    """Return the fields that apply to a whole request."""
    if operation == "hmac":
        return {"key_version": item[2]}
    return {"type": _NO_UPSERT} if operation == "encrypt" else {}


def _decode_result(operation: Operation, result: Mapping[str, Any]) -> str | bytes:
    text = result.get(_RESULT_FIELDS[operation])
    if not isinstance(text, str):
        raise ResponseInvalid(f"the server's response has no {_RESULT_FIELDS[operation]}")
    return a2b_base64(text) if operation == "decrypt" else text
