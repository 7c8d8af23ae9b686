"""Parse and validate the fields of a role. No I/O."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.azure.engine import AzureGroup, AzureRoleGrant, Role
from strongroom_node.sdk.cloud.azure.client import quote_resource_id
from strongroom_node.sdk.cloud.azure.mount import ID_CHARACTERS_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Name, StringList, Text
from strongroom_node.sdk.internal.list_fields import JSONObjectsText
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request

GRANTS_MAX: Final = 256
"""Maximum length of `azure_roles` and of `azure_groups`. Each item costs one Azure call while the client waits."""
GRANTS_CHARACTERS_MAX: Final = GRANTS_MAX * 1024
TAG_CHARACTERS_MAX: Final = 256
"""Maximum length of an application's tag in Microsoft Graph."""

SIGN_IN_AUDIENCES: Final = (
    "AzureADMyOrg", "AzureADMultipleOrgs", "AzureADandPersonalMicrosoftAccount", "PersonalMicrosoftAccount",
)  # fmt: skip


class _JSONList(JSONObjectsText):
    """A JSON-encoded list, as in Vault. A plain list is accepted too, so that a read response can be written back."""

    __slots__ = ()

    def coerce(self, value: Any) -> Any:
        return msgspec.json.encode(value).decode() if isinstance(value, list) else Text.coerce(self, value)


FIELDS: Final[dict[str, Field]] = {
    "name": Name("Name of the role."),
    "azure_roles": _JSONList(
        "JSON list of Azure roles, each with scope and role_name or role_id.",
        max_length=GRANTS_CHARACTERS_MAX,
        common=True,
        syntax="json",
    ),
    "azure_groups": _JSONList(
        "JSON list of groups, each with group_name or object_id.", max_length=GRANTS_CHARACTERS_MAX, syntax="json"
    ),
    "application_object_id": Text(
        "Object ID of an existing application, to which each lease adds a password.",
        max_length=ID_CHARACTERS_MAX,
        common=True,
    ),
    "persist_app": Bool("Create one application for the role, to which each lease adds a password."),
    "permanently_delete": Bool("Purge deleted applications, which otherwise count against the quota for 30 days."),
    "sign_in_audience": Text(f"Accounts that may sign in to created applications: {', '.join(SIGN_IN_AUDIENCES)}."),
    "tags": StringList("Tags of created applications."),
    "ttl": Duration("Default lease TTL; 0 uses the mount's default.", common=True),
    "max_ttl": Duration("Maximum lease TTL; 0 uses the mount's maximum."),
    "explicit_max_ttl": Duration("Upper limit of max_ttl."),
}


def describe_role(role: Role) -> dict[str, Any]:
    """Return a role in API format."""
    return {name: msgspec.to_builtins(getattr(role, name)) for name in FIELDS if name != "name"}


def update_role(before: Role, request: Request) -> Role:
    """Apply the request's fields, without resolving names in Azure. Raises BadRequest."""
    changes: dict[str, Any] = {"tags": tuple(sorted(set(request.get("tags", before.tags)) - {""}))}
    if request.get("application_object_id") and not before.persist_app:
        changes |= {"azure_roles": (), "azure_groups": ()}  # Terraform omits them when it switches to an application
    if request.has("azure_roles"):
        changes["azure_roles"] = _parse_list(request.get("azure_roles"), AzureRoleGrant, "roles")
    if request.has("azure_groups"):
        changes["azure_groups"] = _parse_list(request.get("azure_groups"), AzureGroup, "groups")
    role = apply_request_fields(before, request, **changes)
    if before.persist_app and not role.persist_app:
        raise BadRequest("persist_app cannot be turned off: delete the role, which deletes its application")
    if role.persist_app:
        persisted_object_id = before.application_object_id if before.persist_app else ""
        if request.get("application_object_id", "") not in {"", persisted_object_id}:
            raise BadRequest("persist_app creates an application, so application_object_id must be empty")
        role = msgspec.structs.replace(role, application_object_id=persisted_object_id)
    _validate_role(role)
    return role


def _parse_list[T](text: str, item_type: type[T], noun: str) -> tuple[T, ...]:
    """Parse a JSON list of objects. As in Vault, their keys are case-insensitive."""
    try:
        items = msgspec.json.decode(text.removeprefix("\ufeff").strip() or "[]", type=list[dict[str, Any]] | None) or []
        if len(items) > GRANTS_MAX:
            raise BadRequest(f"a role can have at most {GRANTS_MAX} Azure {noun}")
        return tuple(
            msgspec.convert({key.lower(): value for key, value in item.items() if value}, item_type) for item in items
        )
    except JSON_ERRORS as error:
        raise BadRequest(f"error parsing Azure {noun}: {error}") from None


def _validate_role(role: Role) -> None:
    for lower, upper in (("ttl", "max_ttl"), ("ttl", "explicit_max_ttl"), ("max_ttl", "explicit_max_ttl")):
        if 0 < getattr(role, upper) < getattr(role, lower):
            raise BadRequest(f"{lower} cannot be greater than {upper}")
    if role.sign_in_audience not in {"", *SIGN_IN_AUDIENCES}:
        raise BadRequest(f"Invalid value for sign_in_audience field. Valid values are: {', '.join(SIGN_IN_AUDIENCES)}")
    if any(len(tag) > TAG_CHARACTERS_MAX or " " in tag for tag in role.tags):
        raise BadRequest(f"a tag must have at most {TAG_CHARACTERS_MAX} characters and must not contain spaces")
    uses_existing_application = role.application_object_id and not role.persist_app
    if uses_existing_application and role.permanently_delete:
        raise BadRequest("permanently_delete must be false if application_object_id is provided")
    if not (uses_existing_application or role.azure_roles or role.azure_groups):
        raise BadRequest(
            "either Azure role definitions, group definitions, or an Application Object ID must be provided"
        )
    for grant in role.azure_roles:
        if not grant.scope or not (grant.role_name or grant.role_id):
            raise BadRequest("each item of azure_roles requires scope and either role_name or role_id")
        quote_resource_id(grant.scope)  # validates its segments
    if not all(group.group_name or group.object_id for group in role.azure_groups):
        raise BadRequest("each item of azure_groups requires group_name or object_id")
