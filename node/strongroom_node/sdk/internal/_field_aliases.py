"""Apply the constraints on one of Vault's parameters to the fields that declare it in `Field.alias_of`. No I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from strongroom_node.sdk.fields import Field
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS


def find_inherited_patterns(
    name: str, value: Any, fields: Mapping[str, Field], values_by_name: Mapping[str, Sequence[Any]], *, is_denial: bool
) -> Sequence[Any] | None:
    """Return the values that a constraint lists for the parameters that a field stands for, or None if it has none.

    An alias only adds restrictions: it never allows a field that `allowed_parameters` omits. A field of another type
    overrides its original only when it is set, so clients may send back the empty value that they have read.
    """
    field = fields.get(name)
    if field is None or not field.alias_of or not (is_denial or "*" in values_by_name):
        return None
    is_unset = value is None or value is False or value == ""
    value_lists = [
        values_by_name[original]
        for original in field.alias_of
        if original in fields and original in values_by_name
        if not is_unset or type(fields[original]) is type(field)
    ]
    if not value_lists:
        return None
    if is_denial and not all(value_lists):  # an empty list denies every value
        return ()
    return [pattern for patterns in value_lists for pattern in patterns]


def declare_token_aliases(*names: str) -> dict[str, Field]:
    """Declare deprecated token fields that an auth method lacks in Vault, as aliases of their `token_` forms."""
    return {name: replace(DEPRECATED_TOKEN_FIELDS[name], alias_of=(f"token_{name}",)) for name in names}
