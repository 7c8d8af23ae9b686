"""The parsed form of SCIM requests, and the limits that are checked before the parser sees them."""

from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.engines.identity.engine import NAME_BYTES_MAX, is_printable_name
from strongroom_node.identity.scim import SCIMClient
from strongroom_node.sdk.internal.scim import SCIMConflict, SCIMInvalid

Document = dict[str, Any]
"""A resource or message as JSON."""

USER_BODY_BYTES_MAX: Final = 64 << 10
"""Limit on a request that writes a user, and on the stored attributes. A full profile has about 2 KiB."""
GROUP_BODY_BYTES_MAX: Final = 8 << 20
"""Limit on a request that writes a group. The listener's limit on JSON strings allows 60,000 named members."""
EXPRESSION_CHARACTERS_MAX: Final = 1500
"""Limit on a filter, a patch path or a list of attributes. It fits a comparison with the longest name."""
EXPRESSION_BRACKETS_MAX: Final = 16
"""Limit on the opening brackets of a filter or path, which bounds the parser's recursion."""
OPERATIONS_MAX: Final = 1000
"""Limit on the operations of a patch. Parsing a path takes 0.2 ms."""
PATH_CHARACTERS_MAX: Final = 8000
"""Limit on all paths of a patch together, without those of members. A filter in each is evaluated for every item."""
VALUES_MAX: Final = 1000
"""Limit on the JSON values of a resource or patch, without a group's members. A full profile has about 100."""
LIST_ITEMS_MAX: Final = 100
"""Limit on one multi-valued attribute, because a patch compares every new item with every stored one."""
DEPTH_MAX: Final = 6
"""Limit on nesting. The deepest value is a manager's ID in the enterprise extension, in a patch without a path."""
PAGE_SIZE_MAX: Final = 200
"""The default and maximum number of resources in a response. Okta requests 100."""

_ACTIVE_PATHS: Final = frozenset({"active", "urn:ietf:params:scim:schemas:core:2.0:user:active"})


@dataclass(frozen=True, slots=True)
class Change:
    """The state that a request gives a user or group."""

    name: str
    attributes: Document
    """The attributes to store, without the name, the members and the password."""
    active: bool | None = None
    """The value that the request itself assigns to a user's `active`, or None."""
    members: dict[str, bool] = field(default_factory=dict)
    """Whether each of these entities is a member of the group afterwards."""
    replaces_members: bool = False
    """Whether all other members are removed."""


def is_valid_name(name: str) -> bool:
    """Return whether a text can name an entity, an alias or a group."""
    return bool(name.strip()) and is_printable_name(name) and len(name.encode()) <= NAME_BYTES_MAX


def build_conflict(client: SCIMClient, reason: str) -> SCIMConflict:
    """Return the error for a name that is in use. The provider's log shows it to an administrator."""
    return SCIMConflict(
        f"{reason}; to link existing people and groups, run: strongroom identity link-scim {client.name}"
    )


def check_expression(text: object, scim_type: str) -> str:
    """Return a filter, a path or a list of attributes. Raise SCIMInvalid if it exceeds a limit."""
    if not isinstance(text, str):
        raise SCIMInvalid(scim_type, "a filter, path or list of attributes must be one string")
    if len(text) > EXPRESSION_CHARACTERS_MAX:
        raise SCIMInvalid(scim_type, f"the expression exceeds the limit of {EXPRESSION_CHARACTERS_MAX} characters")
    if text.count("(") + text.count("[") > EXPRESSION_BRACKETS_MAX:
        raise SCIMInvalid(scim_type, f"the expression exceeds the limit of {EXPRESSION_BRACKETS_MAX} brackets")
    return text


def check_values(values: list[Any]) -> None:
    """Raise SCIMInvalid if these JSON values together are too many, or are nested too deeply."""
    count = 0
    for _ in range(DEPTH_MAX):
        count += len(values)
        if count > VALUES_MAX:
            raise SCIMInvalid("invalidValue", f"the attributes exceed the limit of {VALUES_MAX} values")
        children: list[Any] = []
        for value in values:
            if isinstance(value, list) and len(value) > LIST_ITEMS_MAX:
                raise SCIMInvalid("invalidValue", f"an attribute exceeds the limit of {LIST_ITEMS_MAX} items")
            if isinstance(value, dict | list):
                children += value.values() if isinstance(value, dict) else value
        values = children
    if values:
        raise SCIMInvalid("invalidSyntax", f"the attributes are nested more than {DEPTH_MAX} levels deep")


def get_attribute(document: Document, name: str) -> Any:
    """Return the value of the attribute with this lowercase name, or None. SCIM's names are case-insensitive."""
    return next((value for key, value in document.items() if key.lower() == name), None)


def is_deactivation(body: Document, *, is_patch: bool) -> bool:
    """Return whether the last value that a request assigns to `active` is false, even if the rest is invalid."""
    assignments = [] if is_patch else list(body.items())
    operations = get_attribute(body, "operations") if is_patch else None
    for operation in operations if isinstance(operations, list) else ():
        if not isinstance(operation, dict) or str(get_attribute(operation, "op")).lower() not in {"add", "replace"}:
            continue
        value = get_attribute(operation, "value")
        if path := get_attribute(operation, "path"):
            assignments.append((str(path), value))
        elif isinstance(value, dict):
            assignments += value.items()
    values = [value for path, value in assignments if path.strip().lower() in _ACTIVE_PATHS]
    return bool(values) and str(values[-1]).lower() == "false"
