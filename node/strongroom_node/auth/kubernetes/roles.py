"""Create, read and update roles of the Kubernetes auth method."""

from typing import Any, Final

import msgspec

from strongroom_node.auth.kubernetes.engine import ALIAS_SOURCE_NAME, ALIAS_SOURCE_UID, ROLES, Role
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Name, StringList, Text
from strongroom_node.sdk.kubernetes.selector import parse_selector
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.token_fields import DEPRECATED_TOKEN_FIELDS, TOKEN_FIELDS, parse_token_params

_ATTRIBUTES_BY_FIELD: Final = {
    "bound_service_account_names": "account_names",
    "bound_service_account_namespaces": "namespaces",
    "bound_service_account_namespace_selector": "namespace_selector",
    "audience": "audience",
    "alias_name_source": "alias_source",
}


def _describe_role(role: Role) -> dict[str, Any]:
    """Return a role's bindings and token parameters in API format."""
    data = {name: getattr(role, attribute) for name, attribute in _ATTRIBUTES_BY_FIELD.items()}
    if not role.audience:
        del data["audience"]
    return data | role.token.describe()


def update_role(before: Role | None, request: Request) -> Role:
    """Return the role updated with the request's fields. Raise BadRequest if the result is invalid."""
    role = before or Role()
    changes: dict[str, Any] = {}
    for name, attribute in _ATTRIBUTES_BY_FIELD.items():
        if request.has(name):
            value = request.fields[name]
            changes[attribute] = tuple(value) if isinstance(value, list) else value
    if changes.get("namespaces", role.namespaces):
        # As in Vault, a write without the selector removes it, because Terraform omits a setting that was removed.
        # A role that has only a selector keeps it, so that its other fields can still be updated.
        changes.setdefault("namespace_selector", "")
    if before is None and not changes.get("alias_source"):
        changes["alias_source"] = ALIAS_SOURCE_UID
    role = msgspec.structs.replace(role, token=parse_token_params(request, role.token), **changes)
    return _validate_role(role)


def _validate_role(role: Role) -> Role:
    if not role.account_names:
        raise BadRequest('"bound_service_account_names" can not be empty')
    if not role.namespaces and not role.namespace_selector:
        raise BadRequest(
            '"bound_service_account_namespaces" can not be empty if '
            '"bound_service_account_namespace_selector" is not set'
        )
    if any("*" in bound and len(bound) > 1 for bound in (role.account_names, role.namespaces)):
        raise BadRequest('can not mix "*" with values')
    if role.alias_source not in {ALIAS_SOURCE_UID, ALIAS_SOURCE_NAME}:
        raise BadRequest(f"invalid alias_name_source, must be one of: {ALIAS_SOURCE_UID}, {ALIAS_SOURCE_NAME}")
    if role.namespace_selector:
        try:
            parse_selector(role.namespace_selector)
        except ValueError as error:
            raise BadRequest('invalid "bound_service_account_namespace_selector" configured') from error
    return role


PATHS = ROLES.paths(
    "role/{name}",
    fields={
        "name": Name("Name of the role."),
        "bound_service_account_names": StringList('Service accounts that may log in; "*" for all.', common=True),
        "bound_service_account_namespaces": StringList(
            'Namespaces whose accounts may log in; "*" for all.', common=True
        ),
        "bound_service_account_namespace_selector": Text(
            "Label selector in JSON or YAML for additional namespaces whose accounts may log in."
        ),
        "audience": Text("Audience that tokens must have.", common=True),
        "alias_name_source": Text(
            f"Source of the alias name: {ALIAS_SOURCE_UID}, or {ALIAS_SOURCE_NAME} for the namespace and name.",
            default=ALIAS_SOURCE_UID,
            options=("serviceaccount_uid", "serviceaccount_name"),
        ),
        **TOKEN_FIELDS,
        **DEPRECATED_TOKEN_FIELDS,
    },
    describe=_describe_role,
    build_record=update_role,
    has_create=True,
    help="Manage roles, which map service accounts to policies.",
    list_help="List roles.",
)
