"""Apply the constraints on one of Vault's parameters to the fields that declare it in `Field.alias_of`. No I/O."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from strongroom_node.sdk.fields import Field, FieldInvalid, Text
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS


@dataclass(frozen=True, slots=True, kw_only=True)
class ConditionalAlias(Text):
    """A string that overrides the fields of its `alias_of` only in some requests."""

    applies: Callable[[Mapping[str, Any]], bool]
    """Receives the request's parameters, which have not been validated."""


class ConfirmationField(Text):
    """A credential that a request must add to prove who its caller is. It sets nothing.

    `allowed_parameters` need not list it, or a policy from before the field existed would deny every such request.
    """

    __slots__ = ()


def find_inherited_patterns(
    name: str,
    data: Mapping[str, Any],
    fields: Mapping[str, Field],
    values_by_name: Mapping[str, Sequence[Any]],
    *,
    is_denial: bool,
) -> Sequence[Any] | None:
    """Return the values that a constraint lists for the parameters that a field stands for, or None if it has none.

    An alias only adds restrictions: it never allows a field that `allowed_parameters` omits. A field of another type
    overrides its original only when it is set, so clients may send back the empty value that they have read.
    """
    field = fields.get(name)
    if isinstance(field, ConfirmationField):
        return None if is_denial else ()
    if field is None or not field.alias_of or not (is_denial or "*" in values_by_name):
        return None
    if isinstance(field, ConditionalAlias) and not field.applies(data):
        return None
    value_lists = [
        values_by_name[original]
        for original in field.alias_of
        if original in fields and original in values_by_name
        if type(fields[original]) is type(field) or not _is_unset(field, data[name])
    ]
    if not value_lists:
        return None
    if is_denial and not all(value_lists):  # an empty list denies every value
        return ()
    return [pattern for patterns in value_lists for pattern in patterns]


def _is_unset(field: Field, value: Any) -> bool:
    try:
        return value is None or field.coerce(value) in ("", False)
    except FieldInvalid:
        return False


def declare_token_aliases(*names: str) -> dict[str, Field]:
    """Declare deprecated token fields that an auth method lacks in Vault, as aliases of their `token_` forms."""
    return {name: DEPRECATED_TOKEN_FIELDS[name] for name in names}
