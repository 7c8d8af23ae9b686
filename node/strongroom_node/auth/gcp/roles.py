"""Create, read and update roles of the GCP auth method."""

import re
import uuid
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.auth.gcp.bindings import derive_region, extract_resource_names
from strongroom_node.auth.gcp.engine import GCPAuthEngine
from strongroom_node.auth.gcp.records import (
    ANY_ACCOUNT,
    GCE,
    IAM,
    JWT_TTL_SECONDS_DEFAULT,
    JWT_TTL_SECONDS_MAX,
    ROLES,
    Role,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Duration, Field, Name, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import RecordBuilder, RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params

GROUPS_MAX: Final = 32
"""Maximum number of bound instance groups in a role. A login may need two calls for each group."""
LABELS_MAX: Final = 64
"""GCP's limit on the labels of an instance."""

_DEPRECATED_NAMES: Final = {
    "service_accounts": "bound_service_accounts",
    "project_id": "bound_projects",
    "bound_zone": "bound_zones",
    "bound_region": "bound_regions",
    "bound_instance_group": "bound_instance_groups",
}
_FIELDS_BY_ROLE_TYPE: Final = {
    IAM: ("max_jwt_exp", "allow_gce_inference"),
    GCE: ("bound_zones", "bound_regions", "bound_instance_groups", "bound_labels"),
}
_LABEL: Final = re.compile(r"([\w-]{1,63}):([\w-]{0,63})")


class _Labels(StringList):
    """A list of `key:value` strings. It also accepts the map that a read returns."""

    __slots__ = ()

    def coerce(self, value: Any) -> Any:
        """Return the labels as a list of strings."""
        return StringList.coerce(
            self, [f"{key}:{item}" for key, item in value.items()] if isinstance(value, dict) else value
        )


def _parse_labels(texts: Iterable[str]) -> dict[str, str]:
    labels = {}
    for text in texts:
        if (match := _LABEL.fullmatch(text)) is None:
            raise BadRequest(f'invalid labels given: "{text[:128]}" is not of the form key:value')
        labels[match[1]] = match[2]
    return labels


def _remove_duplicates(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(names) - {""}))


def _read_bindings(request: Request) -> dict[str, Any]:
    """Return the bindings that the request sets, under their current names. Raises BadRequest."""
    bindings: dict[str, Any] = {}
    for old_name, name in _DEPRECATED_NAMES.items():
        if request.get(old_name) and request.get(name):
            raise BadRequest(f'cannot specify both "{old_name}" and "{name}"')
        if request.has(name) or request.has(old_name):
            bindings[name] = _remove_duplicates(request.get(name) or request.get(old_name) or ())
    if request.has("bound_labels"):
        bindings["bound_labels"] = _parse_labels(request.fields["bound_labels"])
    return bindings


def _update_role(before: Role | None, request: Request) -> Role:
    """Return the role updated with the request's fields. Raises BadRequest."""
    role = before or Role(type=request.get("type", ""), role_id=str(uuid.uuid4()))
    if request.get("type", role.type) != role.type:
        raise BadRequest("role type cannot be changed for an existing role")
    if role.type not in _FIELDS_BY_ROLE_TYPE:
        raise BadRequest(f"role type '{role.type[:64]}' is invalid" if role.type else "role type cannot be empty")
    bindings = _read_bindings(request)
    other_type_fields = _FIELDS_BY_ROLE_TYPE[GCE if role.type == IAM else IAM]
    if invalid := [
        name for name in other_type_fields if bindings.get(name) or (name not in bindings and request.has(name))
    ]:
        raise BadRequest(f"invalid args found for role of type {role.type}: {','.join(invalid)}")
    role = apply_request_fields(role, request, token=parse_token_params(request, role.token), **bindings)
    return replace(role, max_jwt_exp=role.max_jwt_exp or JWT_TTL_SECONDS_DEFAULT)


def _require_editable_role(role: Role | None, request: Request, role_type: str, attribute: str) -> Role:
    if not (request.get("add") or request.get("remove")):
        raise BadRequest("must provide at least one value to add or remove")
    if role is None:
        raise BadRequest(f'role "{request.fields["name"]}" not found')
    if role.type != role_type:
        raise BadRequest(
            f"role is type '{role.type}', cannot edit attribute '{attribute}' (expected role type: '{role_type}')"
        )
    return role


def _edit_accounts(before: Role | None, request: Request) -> Role:
    role = _require_editable_role(before, request, IAM, "service_accounts")
    accounts = {*role.bound_service_accounts, *request.get("add", ())}.difference(request.get("remove", ()))
    return replace(role, bound_service_accounts=_remove_duplicates(accounts))


def _edit_labels(before: Role | None, request: Request) -> Role:
    role = _require_editable_role(before, request, GCE, "labels")
    labels, removed = role.bound_labels | _parse_labels(request.get("add", ())), set(request.get("remove", ()))
    return replace(role, bound_labels={key: value for key, value in labels.items() if key not in removed})


def validate_role(role: Role) -> Role:
    """Return the role unchanged. Raise BadRequest if its bindings are inconsistent or above a limit."""
    accounts = role.bound_service_accounts
    if role.type == IAM and not accounts:
        raise BadRequest("IAM role type must have at least one service account")
    if ANY_ACCOUNT in accounts and len(accounts) > 1:
        raise BadRequest("cannot provide IAM service account wildcard '*' with other service accounts")
    if role.max_jwt_exp > JWT_TTL_SECONDS_MAX:
        raise BadRequest("max_jwt_exp cannot be more than 60 minutes")
    if role.bound_instance_groups and not (role.bound_zones or role.bound_regions):
        raise BadRequest("region or zone information must be specified if an instance group is given")
    if len(role.bound_labels) > LABELS_MAX:
        raise BadRequest(f"bound_labels can have at most {LABELS_MAX} labels, which is the limit for an instance")
    return role


def _validate_restrictions(role: Role) -> None:
    """Raise BadRequest if the role admits more than it appears to. Vault stores such roles, so a takeover does too."""
    if not role.bound_projects and role.bound_service_accounts in {(), (ANY_ACCOUNT,)}:
        raise BadRequest(
            "the role binds no project and no service account, so the owner of any GCP project could log in, by "
            "letting this mount's credentials read that project: set bound_projects"
        )
    regions = extract_resource_names(role.bound_regions)
    for zone in extract_resource_names(role.bound_zones):
        if regions and derive_region(zone) not in regions:
            raise BadRequest(
                f'bound_zones overrides bound_regions, and would admit "{zone[:64]}" outside those regions: '
                "remove that zone, add its region, or clear one of the two fields"
            )


RECORD_CHECK: Final = RecordCheck("role/", ROLES, _validate_restrictions)


async def _write_role(build_record: RecordBuilder[Role], engine: GCPAuthEngine, request: Request) -> Response | None:
    build_role = RECORD_CHECK.wrap_builder(lambda before, request: validate_role(build_record(before, request)))
    await ROLES.update_from_request(engine, request, build_role)
    return None


def _describe_role(role: Role) -> dict[str, Any]:
    """Return a role as Vault does: without empty bindings, and without the fields of the other type."""
    names = ("type", "role_id", "add_group_aliases", "bound_service_accounts", "bound_projects")
    fields = {name: getattr(role, name) for name in (*names, *_FIELDS_BY_ROLE_TYPE[role.type])}
    return {name: value for name, value in fields.items() if value or value is False} | role.token.describe()


_NAME: Final = Name("Name of the role.")
_FIELDS: Final[dict[str, Field]] = {
    "name": _NAME,
    "type": Text(
        "iam for service accounts, or gce for instances. It cannot be changed.", common=True, options=("iam", "gce")
    ),
    "bound_service_accounts": StringList('Emails or IDs of the accounts that may log in; "*" for all.', common=True),
    "bound_projects": StringList("Projects whose accounts or instances may log in.", common=True),
    "add_group_aliases": Bool("Add group aliases for the caller's project, folders and organization."),
    "max_jwt_exp": Duration("iam roles: maximum time until a JWT expires; 15 minutes by default, at most 1 hour."),
    "allow_gce_inference": Bool("iam roles: also accept GCE instance identity tokens.", default=True),
    "bound_zones": StringList("gce roles: zones of the instances that may log in."),
    "bound_regions": StringList(
        "gce roles: regions of the instances that may log in. bound_zones can only narrow them."
    ),
    "bound_instance_groups": StringList(
        "gce roles: instance groups; the instance must belong to at least one.", max_items=GROUPS_MAX
    ),
    "bound_labels": _Labels("gce roles: labels that the instance must have, as key:value.", max_items=LABELS_MAX),
    **{old_name: StringList(f"Use {name}.", deprecated=True) for old_name, name in _DEPRECATED_NAMES.items()},
    **TOKEN_FIELDS,
    **{name: DEPRECATED_TOKEN_FIELDS[name] for name in ("policies", "ttl", "max_ttl", "period")},
}

PATHS = (
    *ROLES.paths(
        "role/{name}",
        fields=_FIELDS,
        describe=_describe_role,
        response_fields={"role_id": Text("The role's generated ID, which is the default alias name.")},
        write=partial(_write_role, _update_role),
        has_create=True,
        help="Manage roles, which map service accounts and instances to policies.",
        list_help="List roles.",
    ),
    Path("roles", fields=PAGE_FIELDS, list=ROLES.list, help="List roles."),
    Path(
        "role/{name}/service-accounts",
        fields={
            "name": _NAME,
            "add": StringList("Emails or IDs of accounts to add."),
            "remove": StringList("Emails or IDs of accounts to remove."),
        },
        update=partial(_write_role, _edit_accounts),
        help="Add or remove the service accounts of an iam role.",
        title="Change the service accounts",
        button="Save",
        ui_shown_if=({"type": ("iam",)},),
    ),
    Path(
        "role/{name}/labels",
        fields={
            "name": _NAME,
            "add": StringList("Labels to add, as key:value.", max_items=LABELS_MAX),
            "remove": StringList("Keys of the labels to remove."),
        },
        update=partial(_write_role, _edit_labels),
        help="Add or remove the labels of a gce role.",
        title="Change the labels",
        button="Save",
        ui_shown_if=({"type": ("gce",)},),
    ),
)
