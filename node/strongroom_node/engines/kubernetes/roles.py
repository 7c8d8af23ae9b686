"""Roles of a kubernetes mount."""

from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.kubernetes.engine import ROLES, KubernetesSecretsEngine, Role
from strongroom_node.engines.kubernetes.objects import (
    NAME_CHARACTERS_MAX,
    RULES_CHARACTERS_MAX,
    NameInvalid,
    generate_name,
    is_valid_namespace_name,
    is_valid_object_name,
    parse_rules,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Field, KeyValue, Name, StringList, Text
from strongroom_node.sdk.kubernetes.selector import SELECTOR_CHARACTERS_MAX, parse_selector
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response

TOKEN_TTL_SECONDS_MIN: Final = 600
"""Minimum TTL of a token, which the Kubernetes API enforces."""

NAMESPACES_MAX: Final = 5000
METADATA_BYTES_MAX: Final = 256 << 10
"""The API's limit for the annotations of one object."""

AUDIENCES_MAX: Final = 100

_ROLE_TYPES: Final = {"": "Role", "role": "Role", "clusterrole": "ClusterRole"}

_FIELDS: Final[dict[str, Field]] = {
    "name": Name("Name of the role."),
    "allowed_kubernetes_namespaces": StringList(
        'Namespaces in which tokens may be requested; "*" for all.', common=True, max_items=NAMESPACES_MAX
    ),
    "allowed_kubernetes_namespace_selector": Text(
        "Label selector in JSON or YAML for additional namespaces.", max_length=SELECTOR_CHARACTERS_MAX
    ),
    "service_account_name": Text("Existing service account whose tokens are issued.", common=True),
    "kubernetes_role_name": Text(
        "Existing Role or ClusterRole to bind to a new service account.", common=True, max_length=NAME_CHARACTERS_MAX
    ),
    "generated_role_rules": Text(
        "Rules in JSON or YAML of a new Role or ClusterRole, which is bound to a new service account.",
        common=True,
        max_length=RULES_CHARACTERS_MAX,
    ),
    "kubernetes_role_type": Text(
        "Kind of the Kubernetes role: Role or ClusterRole.", default="Role", options=("Role", "ClusterRole")
    ),
    "token_default_ttl": Duration("Default TTL of tokens; at least 10 minutes.", common=True),
    "token_max_ttl": Duration("Maximum TTL of tokens."),
    "token_default_audiences": StringList(
        "Default audiences of tokens. If empty, the Kubernetes API server's default audiences apply.",
        max_items=AUDIENCES_MAX,
    ),
    "name_template": Text("Template for the names of created objects."),
    "extra_labels": KeyValue("Labels of every created object.", max_length=METADATA_BYTES_MAX),
    "extra_annotations": KeyValue("Annotations of every created object.", max_length=METADATA_BYTES_MAX),
}


def _describe_role(role: Role) -> dict[str, Any]:
    """Return the role's fields. As in Vault, an empty list or map is null."""
    values = {name: getattr(role, name) for name in _FIELDS}
    return {name: value or None if isinstance(value, tuple | dict) else value for name, value in values.items()}


def update_role(before: Role | None, request: Request, now: float) -> Role:
    """Return the role updated with the request's fields, except for its parsed rules. Raises BadRequest."""
    role = apply_request_fields(before or Role(), request)
    namespaces = tuple(sorted({name.lower() for name in role.allowed_kubernetes_namespaces if name}))
    selector = role.allowed_kubernetes_namespace_selector
    if not namespaces and not selector:
        raise BadRequest(
            "one (at least) of allowed_kubernetes_namespaces or allowed_kubernetes_namespace_selector must be set"
        )
    if invalid := [name for name in namespaces if name != "*" and not is_valid_namespace_name(name)]:
        raise BadRequest(f'allowed_kubernetes_namespaces has {invalid[0][:64]!r}, which is neither a namespace nor "*"')
    if sum(map(bool, (role.service_account_name, role.kubernetes_role_name, role.generated_role_rules))) != 1:
        raise BadRequest(
            "one (and only one) of service_account_name, kubernetes_role_name or generated_role_rules must be set"
        )
    if role.service_account_name and not is_valid_object_name(role.service_account_name):
        raise BadRequest("service_account_name is not a valid Kubernetes name")
    if 0 < role.token_max_ttl < role.token_default_ttl:
        raise BadRequest("token_default_ttl cannot be greater than token_max_ttl")
    if role.kubernetes_role_type.lower() not in _ROLE_TYPES:
        raise BadRequest("kubernetes_role_type must be either 'Role' or 'ClusterRole'")
    if selector:
        try:
            parse_selector(selector)
        except ValueError as error:
            raise BadRequest(f"failed to parse 'allowed_kubernetes_namespace_selector': {error}") from None
    _check_name_template(role, now)
    return replace(
        role,
        allowed_kubernetes_namespaces=namespaces,
        kubernetes_role_type=_ROLE_TYPES[role.kubernetes_role_type.lower()],
        token_default_audiences=tuple(sorted(set(filter(None, role.token_default_audiences)))),
    )


def _check_name_template(role: Role, now: float) -> str:
    """Return a warning if the template generates an invalid name, or "". Raises BadRequest for a bad template."""
    try:
        if not role.service_account_name:
            generate_name(role, "token", now)
    except NameInvalid as error:
        return f"{error}; requests for credentials will fail"
    return ""


async def _write(engine: KubernetesSecretsEngine, request: Request) -> Response | None:
    text = request.get("generated_role_rules", "")
    rules = await engine.system.run_blocking(parse_rules, text) if text else ()

    def update(before: Role | None, _request: Request) -> Role:
        role = update_role(before, request, engine.system.now())
        return replace(role, rules=rules) if request.has("generated_role_rules") else role

    role = await ROLES.update_from_request(engine, request, update)
    warnings = [_check_name_template(role, engine.system.now())]
    if any(0 < ttl < TOKEN_TTL_SECONDS_MIN for ttl in (role.token_default_ttl, role.token_max_ttl)):
        warnings.append("Kubernetes requires a token TTL of at least 10 minutes; requests with a shorter TTL will fail")
    warning = "; ".join(filter(None, warnings))
    return build_warning_response(warning) if warning else None


PATHS = ROLES.paths(
    "roles/{name}",
    fields=_FIELDS,
    describe=_describe_role,
    write=_write,
    has_create=True,
    allowed_during_takeover_hold=True,
    help="Manage roles, which determine the namespaces and permissions of tokens.",
    list_help="List roles.",
)
