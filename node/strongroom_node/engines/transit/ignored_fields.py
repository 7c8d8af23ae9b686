"""Warn about the fields that have no effect: where a batch request has them, or with the key that it names.

Vault ignores them too. Applying them would change results: existing ciphertexts would no longer decrypt with an
`associated_data` beside `batch_input`. Rejecting a `context` would break the clients that always send one.
"""

from collections.abc import Awaitable, Callable, Iterator
from functools import wraps
from heapq import nsmallest
from typing import Any, Final

from strongroom_node.engines.transit.engine import TransitEngine
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

INHERITED_FIELDS: Final = ("padding_scheme", "decrypt_padding_scheme", "encrypt_padding_scheme")
"""The fields beside `batch_input` that are defaults for its items."""

_ALLOWED_BESIDE_BATCH: Final = frozenset({"ciphertext", "input", "plaintext", *INHERITED_FIELDS})
"""A batch replaces the single payload by definition, and clients that require one send a placeholder."""

_RESULT_FIELDS: Final = frozenset({"key_version", "publickey", "reference"})
"""Clients pass one batch's results, with these fields, as the items of the next."""

_REPORTED_NAMES_MAX: Final = 8
_NAME_CHARACTERS_MAX: Final = 64

KEY_NOT_DERIVED: Final = (
    "context has no effect, because the key is not derived: use a key with derived=true, or bind a ciphertext to its "
    "owner with associated_data"
)
HMAC_NOT_DERIVED: Final = "context has no effect on an HMAC, even if the key is derived: make it part of the input"

type Handler = Callable[[TransitEngine, Request], Awaitable[Response | None]]


def iter_batch_warnings(request: Request, item_fields: tuple[str, ...]) -> Iterator[str]:
    """Yield the warnings for a valid batch. An empty value, or the same value in both places, causes none."""
    fields = request.fields
    items: list[dict[str, Any]] = fields["batch_input"]
    for name in item_fields:
        value = fields.get(name)
        if value and name not in _ALLOWED_BESIDE_BATCH and any(item.get(name) != value for item in items):
            yield f"{name} has no effect beside batch_input: set it in each item"
    route_fields = request.declaration.fields.keys() if request.declaration else set(item_fields)
    expected_names = (route_fields & set(item_fields)) | _RESULT_FIELDS.difference(route_fields)
    if all(map(expected_names.issuperset, items)):
        return
    ignored_names = {
        name[:_NAME_CHARACTERS_MAX]
        for item in items
        for name, value in item.items()
        if value and name not in expected_names and value != fields.get(name)
    }
    for name in nsmallest(_REPORTED_NAMES_MAX, ignored_names):
        yield f"{name} has no effect in an item of batch_input"


def warn_of_ignored_context(handler: Handler) -> Handler:
    """Add the warning to the responses of a handler whose path names a key. The handler validates `batch_input`."""

    @wraps(handler)
    async def handle(engine: TransitEngine, request: Request) -> Response | None:
        response = await handler(engine, request)
        fields = request.fields
        # `iter_batch_warnings` reports a context beside a batch.
        for item in fields.get("batch_input") or (fields,):
            if item.get("context") and response is not None and (key := engine.get_key(fields["name"])):
                if not key.derived:
                    response.warn(KEY_NOT_DERIVED)
                elif item.get("hmac") and item.get("signature") is None:
                    response.warn(HMAC_NOT_DERIVED)
                break
        return response

    return handle
