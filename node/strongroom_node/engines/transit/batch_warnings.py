"""Warn about the fields of a batch request that have no effect where the caller put them.

Vault ignores them too. Applying them would change results: existing ciphertexts would no longer decrypt with an
`associated_data` beside `batch_input`.
"""

from collections.abc import Iterator
from heapq import nsmallest
from typing import Any, Final

from strongroom_node.sdk.request import Request

INHERITED_FIELDS: Final = ("padding_scheme", "decrypt_padding_scheme", "encrypt_padding_scheme")
"""The fields beside `batch_input` that are defaults for its items."""

_ALLOWED_BESIDE_BATCH: Final = frozenset({"ciphertext", "input", "plaintext", *INHERITED_FIELDS})
"""A batch replaces the single payload by definition, and clients that require one send a placeholder."""

_RESULT_FIELDS: Final = frozenset({"key_version", "publickey", "reference"})
"""Clients pass one batch's results, with these fields, as the items of the next."""

_REPORTED_NAMES_MAX: Final = 8
_NAME_CHARACTERS_MAX: Final = 64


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
