"""`sys/explain`: why policies allow or deny a request.

The response depends on policies, identity and path declarations. No engine's data is read, so it cannot reveal whether
a secret exists.
"""

import ipaddress
import shlex
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.authorizer import Authorizer
from strongroom_node.core.components import Components
from strongroom_node.core.mounts.query_routing import RoutedQuery, find_route, has_existence_check, route_query
from strongroom_node.core.mounts.router import Route
from strongroom_node.engines.kv.catalog import VERSIONED_PREFIXES, is_versioned_mount
from strongroom_node.namespaces.acl import ACLLayer, NestedACL, describe_layer_excess
from strongroom_node.policy.acl import ACL, build_rejecting_acl, compile_policies
from strongroom_node.policy.builtin import IMMUTABLE_POLICIES
from strongroom_node.policy.explain import Explanation, Reason, explain, update_reason_if_granted
from strongroom_node.policy.limits import get_bytes_max
from strongroom_node.policy.parse import PolicyInvalid, decode_policy_text
from strongroom_node.policy.query import Query, find_blocking_equivalent, find_named_folder, is_allowed
from strongroom_node.policy.store import INLINE_CHARACTERS_MAX, StoredPolicy
from strongroom_node.policy.summary import describe_explanation
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, AnyValue, Bool, Duration, Map, StringList, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import LISTS, Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.system.self_service import authorize_self_service, deny_request

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

PATH_CHARACTERS_MAX: Final = 4096
"""Length limit of the explained path, equal to that of a real request."""

PROPOSED_POLICIES_MAX: Final = 16
BODY_BYTES_MAX: Final = 2 << 20
"""Size limit of the request body: a proposed policy of the largest size, 1 MiB, with its JSON escapes."""

_WRITE_OPERATIONS: Final = (Operation.CREATE, Operation.UPDATE)
_OPERATIONS: Final = ("read", "list", "scan", "write", "create", "update", "patch", "delete")
_SUDO_FIELDS: Final = ("token", "accessor", "policies", "entity_id", "remote_address")
_PATHS_HONORING_DENY: Final = frozenset(
    {"sys/control-group/deny", "sys/control-group/pending", "sys/explain", "sys/search", "sys/watch"}
    | {"sys/mfa/webauthn/passkeys", "sys/mfa/webauthn/remove", "sys/mfa/webauthn/rename"}
    | {"sys/wrapping/share", "sys/wrapping/share/withdraw", "sys/trash", "sys/trash/entries"}
)

_PRECEDENCE: Final = (
    Reason.EXPLICIT_DENY,
    Reason.NEEDS_APPROVAL,
    Reason.NEEDS_MFA,
    Reason.GRANTED,
    Reason.CONSTRAINT,
    Reason.MISSING_CAPABILITY,
    Reason.NO_RULE,
)
"""If policies of several namespaces apply, the namespace whose reason comes first here explains the decision."""

NO_MOUNT_HINT: Final = "No mount serves this path, so an allowed request returns 404."
API_PREFIX_HINT: Final = 'The path starts with "v1/", which is not part of the paths in policies. Remove it.'
_NO_VISIBLE_MOUNT_HINT: Final = (
    "The token has no access to a mount at this path. If the mount is KV version 2, the API path has "
    '"data/" or "metadata/" after the mount.'
)


@dataclass(frozen=True, slots=True)
class _NamespacePolicies:
    """The subject's policies in one namespace. `missing` lists the attached policies that do not exist."""

    namespace: Namespace
    policies: dict[str, StoredPolicy] = field(default_factory=dict)
    identity: IdentityContext | None = None
    missing: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _Subject:
    """The caller whose request to `namespace` is explained.

    `layers` holds the caller's policies, one item per namespace. The first item is for the token's own namespace.
    `rejection` is set if the request fails before the policy check.
    """

    namespace: Namespace
    layers: list[_NamespacePolicies]
    rejection: Reason | None = None


async def explain_request(engine: SystemEngine, request: Request) -> Response:
    """Explain a request of the caller or, with sudo, of another token, entity or list of policies."""
    components = engine.components
    caller = await authorize_self_service(components, request)
    decision = caller.decide(Operation.UPDATE, request.path, request.data)
    has_sudo = decision.allowed and decision.sudo
    if not has_sudo and any(request.has(name) for name in _SUDO_FIELDS):
        raise deny_request(request)
    query = parse_query(request)
    token_entry = _lookup_token(components, request)
    proposed = await parse_proposed_policies(request, caller)
    namespace_id, path = components.descendants.locate(query.path)
    with components.descendants.keep_open(namespace_id) as target_components:
        target_components.descendants.require_unlocked()
        viewer = None if has_sudo else await target_components.authorizers.load(request)
        target = route_query(_find_visible_route(target_components, path, viewer), replace(query, path=path))
        require_exact_path(target, query.path.removesuffix(path))
        subject = _resolve_subject(target_components, token_entry, _parse_address(request))
        caller_info_paths = target_components.router.list_caller_info_paths()
    if proposed:
        subject = _add_policies(subject, components.namespace, proposed)
    policy_characters = sum(len(stored.text) for layer in subject.layers for stored in layer.policies.values())
    try:
        if policy_characters > INLINE_CHARACTERS_MAX:
            data = await engine.system.run_blocking(
                _compile_and_explain, subject, target, caller_info_paths, components.now()
            )
        else:
            data = _compile_and_explain(subject, target, caller_info_paths, components.now())
    except PolicyInvalid as error:
        raise BadRequest(str(error)) from None
    if has_api_prefix(target):
        data["hints"].append(API_PREFIX_HINT)
    elif target.route is None:
        # If the request is allowed, the hint leaks nothing: the 404 would reveal the missing mount anyway.
        data["hints"].append(
            NO_MOUNT_HINT if has_sudo or (data["allowed"] and not proposed) else _NO_VISIBLE_MOUNT_HINT
        )
    missing_policies = [name for layer in subject.layers for name in layer.missing if name not in layer.policies]
    data["hints"] += [f'The policy "{name}" does not exist, and grants nothing.' for name in missing_policies]
    path = subject.namespace.path.removeprefix(components.namespace.path) + target.query.path
    return Response(data={"path": path, "operation": request.get("operation"), **data})


def parse_query(request: Request) -> Query:
    """Return the query that a request's fields describe. Raises BadRequest."""
    name, path = request.get("operation"), request.get("path", "").removeprefix("/")
    if name not in _OPERATIONS:
        raise BadRequest(f"operation must be one of {', '.join(_OPERATIONS)}")
    if not path or not path.isprintable() or "//" in "/" + path:
        raise BadRequest("path must be an API path below /v1/, without empty segments or control characters")
    operations = _WRITE_OPERATIONS if name == "write" else (Operation(name),)
    if operations[0] in LISTS:
        path = path.removesuffix("/") + "/"
    return Query(operations, path, request.get("parameters") or {}, request.get("wrap_ttl", 0.0))


def require_exact_path(target: RoutedQuery, namespace_path: str = "") -> None:
    """Raise BadRequest if a query names a folder or a pattern. `namespace_path` is the prefix that its path lacks."""
    if (folder := find_named_folder(target.query)) is not None:
        command = shlex.join(filter(None, ("strongroom", "policy", "review", folder)))
        scope = f" in the namespace {namespace_path}" if namespace_path else ""
        raise BadRequest(
            "path must be one exact path, not a folder or a pattern. "
            f"To see who has access below a folder, run{scope}: {command}"
        )


def _find_visible_route(components: Components, path: str, viewer: Authorizer | None) -> Route | None:
    """Return the route of a path. A mount that the viewer may not see is treated as absent."""
    route = find_route(components.router, path)
    if route is None or viewer is None or route.type.built_in_mount_only or viewer.has_mount_access(route.mount.path):
        return route
    match = route.match(path[len(route.mount.path) :], Operation.HELP)
    return route if match is not None and match[0].unauthenticated else None


def _lookup_token(components: Components, request: Request) -> TokenEntry | None:
    """Return the token whose request is explained, or None if it is invalid."""
    has_token, has_accessor = request.has("token"), request.has("accessor")
    is_hypothetical = request.has("policies") or request.has("entity_id")
    if has_token + has_accessor + is_hypothetical > 1:
        raise BadRequest("token, accessor and policies/entity_id are mutually exclusive")
    if has_token:
        return components.tokens.lookup(request.get("token", ""))
    if has_accessor:
        return components.tokens.lookup_accessor(request.get("accessor", ""))
    if not is_hypothetical:
        return request.auth
    entity_id = request.get("entity_id", "")
    if entity_id and components.identity.get_entity(entity_id) is None:
        raise BadRequest("no entity has this entity_id")
    names = tuple(name.lower() for name in request.get("policies", ()))
    return TokenEntry(key="", policies=names, entity_id=entity_id, namespace=components.namespace.token_namespace_id)


def _resolve_subject(components: Components, entry: TokenEntry | None, address: str) -> _Subject:
    build_rejected_subject = partial(_Subject, components.namespace, [_NamespacePolicies(components.namespace)])
    if entry is None:
        return build_rejected_subject(Reason.INVALID_TOKEN)
    identity_policies = components.authorizers.validate_token(entry, address or None)
    if isinstance(identity_policies, Reason):
        return build_rejected_subject(identity_policies)
    layers = []
    for namespace, store, names, identity in components.acl_resolver.list_policy_sources(entry, identity_policies):
        policies = {stored.name: stored for stored in store.load_policies(names)}
        missing = tuple(name for name in dict.fromkeys(names) if name not in policies)
        layers.append(_NamespacePolicies(namespace, policies, identity, missing))
    return _Subject(components.namespace, layers)


def _add_policies(subject: _Subject, namespace: Namespace, proposed: dict[str, StoredPolicy]) -> _Subject:
    """Return the subject with the proposed policies added to, or replacing, its policies in a namespace."""
    layers = {layer.namespace: layer for layer in subject.layers}
    layer = layers.get(namespace, _NamespacePolicies(namespace))
    layers[namespace] = replace(layer, policies=layer.policies | proposed)
    return replace(subject, layers=list(layers.values()))


def _parse_address(request: Request) -> str:
    address: str = request.get("remote_address", "")
    try:
        return address and str(ipaddress.ip_address(address))
    except ValueError:
        raise BadRequest("remote_address must be an IP address") from None


async def parse_proposed_policies(request: Request, caller: Authorizer) -> dict[str, StoredPolicy]:
    """Return the policies to preview. The caller must be allowed to write each of them."""
    proposed = {}
    for requested_name, text in request.get("proposed_policies", {}).items():
        name = requested_name.lower()
        if not isinstance(text, str) or not name or name in IMMUTABLE_POLICIES:
            raise BadRequest("proposed_policies must map the names of writable policies to policy documents")
        if not (await caller.load_decision(Operation.UPDATE, f"sys/policies/acl/{name}", {"policy": text})).allowed:
            raise deny_request(request)
        proposed[name] = StoredPolicy(name, decode_policy_text(text))
    return proposed


def _explain_layers(
    subject: _Subject, query: Query, caller_info_paths: frozenset[str], now: float
) -> tuple[ACL, Explanation, Namespace]:
    """Return the subject's ACL, the explanation, and the namespace whose policies decide the request."""
    parsed = [[stored.parse() for stored in layer.policies.values()] for layer in subject.layers]
    acls = {
        layer.namespace.path: compile_policies(policies, now, layer.identity, get_bytes_max(layer.namespace.tenant))
        for layer, policies in zip(subject.layers, parsed, strict=True)
    }
    if reason := describe_layer_excess(acls):
        acls = dict.fromkeys(acls, build_rejecting_acl(reason))
    nested = NestedACL(
        tuple(
            ACLLayer(
                layer.namespace, subject.namespace.path.removeprefix(layer.namespace.path), acls[layer.namespace.path]
            )
            for layer in subject.layers
        ),
        caller_info_paths,
    )
    token_layer = nested.layers[0]
    if token_layer.acl.is_root or (len(nested.layers) == 1 and not token_layer.prefix):
        return (
            token_layer.acl,
            explain(parsed[0], query, subject.layers[0].identity, now, token_layer.acl),
            token_layer.namespace,
        )
    blocking = find_blocking_equivalent(nested, query, query.operations[0])
    query = blocking or query
    results = []
    for layer, policies, compiled in zip(subject.layers, parsed, nested.layers, strict=True):
        qualified = _qualify_query(nested, compiled, query)
        results.append((explain(policies, qualified, layer.identity, now, compiled.acl), layer.namespace))
    explanation, namespace = min(results, key=lambda result: _PRECEDENCE.index(result[0].reason))
    # One namespace may grant "create", another "update", and a third may require approval.
    condition_rules = tuple(rule for result, _ in results for rule in result.condition_rules)
    return (
        nested,
        update_reason_if_granted(
            replace(explanation, condition_rules=condition_rules, equivalent=blocking), nested, query
        ),
        namespace,
    )


def _qualify_query(nested: NestedACL, layer: ACLLayer, query: Query) -> Query:
    """Return a query as the policies of one layer spell it."""
    return replace(
        query,
        path=nested.qualify(layer, query.path),
        canonicalizer=None if query.canonicalizer is None else layer.qualify_canonicalizer(query.canonicalizer),
        equivalents=tuple(_qualify_query(nested, layer, equivalent) for equivalent in query.equivalents),
    )


def _compile_and_explain(
    subject: _Subject, target: RoutedQuery, caller_info_paths: frozenset[str], now: float
) -> dict[str, Any]:
    """Build the response data. This may run on a thread, and bypasses the ACL cache so that it evicts nothing.

    `caller_info_paths` are the `sys/` paths that return data only about the caller.
    """
    query, declaration = target.query, target.declaration
    if target.is_handled_at_home:
        subject = replace(subject, namespace=subject.layers[0].namespace, layers=subject.layers[:1])
    acl, explanation, namespace = _explain_layers(subject, query, caller_info_paths, now)
    operations = query.operations
    if operations[0] in _WRITE_OPERATIONS and (declaration is None or has_existence_check(declaration)):
        operations = _WRITE_OPERATIONS
    if subject.rejection is not None:
        explanation = Explanation(subject.rejection)
    if declaration is not None and not declaration.needs_policy:
        is_denied = explanation.reason is Reason.EXPLICIT_DENY and honors_deny(query.path)
        if declaration.unauthenticated or not (is_denied or subject.rejection):
            explanation = Explanation(Reason.NO_POLICY_NEEDED)
    if lacks_kv_prefix(target) or has_api_prefix(target):  # a rule for this path would only turn the 403 into a 404
        explanation = replace(explanation, suggested_rule="")
    is_exempt = explanation.reason is Reason.NO_POLICY_NEEDED
    decisions = {operation.value: is_exempt or is_allowed(acl, query, operation) for operation in operations}
    hints = _build_hints(acl, target, decisions) + _describe_expiries(subject, namespace, explanation)
    if namespace != subject.namespace and (explanation.rules or explanation.suggested_rule):
        namespace_label = "the root namespace" if namespace.is_root else f"the namespace {namespace.path}"
        prefix = subject.namespace.path.removeprefix(namespace.path)
        hints.append(f"The rules belong to {namespace_label}, where this path starts with {prefix}.")
    token_namespace_path = subject.layers[0].namespace.path
    return {
        **describe_explanation(explanation),
        "policies": sorted(
            layer.namespace.path.removeprefix(token_namespace_path) + name
            for layer in subject.layers
            for name in layer.policies
        ),
        "operations": decisions,
        "hints": hints,
    }


def _describe_expiries(subject: _Subject, namespace: Namespace, explanation: Explanation) -> list[str]:
    """Return a hint for each expiring policy that has one of the deciding rules, which belong to `namespace`."""
    names = {name for name, _, _ in explanation.rules}
    return [
        f"The policy {name} expires at {format_rfc3339(stored.settings.expires_at)}."
        for layer in subject.layers
        for name, stored in layer.policies.items()
        if layer.namespace == namespace and name in names and stored.settings.expires_at
    ]


def has_api_prefix(target: RoutedQuery) -> bool:
    """Return whether the path was copied from a URL with its `/v1/`, and no mount is named `v1`."""
    return target.route is None and target.query.path.startswith("v1/")


def honors_deny(path: str) -> bool:
    """Return whether the handler of a path that needs no policy still rejects a request that a rule denies."""
    return path in _PATHS_HONORING_DENY or path.startswith(("sys/trash/secrets/", "sys/trash/keys/"))


def lacks_kv_prefix(target: RoutedQuery) -> bool:
    """Return whether the path names a KV v2 secret as the `kv` commands do, without `data/` or `metadata/`."""
    if target.route is None or not is_versioned_mount(target.route.mount):
        return False
    return target.query.path[len(target.route.mount.path) :].partition("/")[0] not in (*VERSIONED_PREFIXES, "config")


def suggest_api_path(target: RoutedQuery) -> str:
    """Return the path with the KV version 2 prefix that it lacks, or an empty string if it lacks none."""
    if target.route is None or not lacks_kv_prefix(target):
        return ""
    mount = target.route.mount.path
    prefix = "metadata" if target.query.operations[0] in LISTS else "data"
    return f"{mount}{prefix}/{target.query.path[len(mount) :]}"


def _build_hints(acl: ACL, target: RoutedQuery, decisions: dict[str, bool]) -> list[str]:
    hints = []
    if len(set(decisions.values())) > 1:
        hints.append('A write needs "create" if nothing exists at the path yet, and "update" otherwise.')
    if target.route is None or not is_versioned_mount(target.route.mount):
        return hints
    query, mount = target.query, target.route.mount.path
    prefix, _, name = query.path[len(mount) :].partition("/")
    if api_path := suggest_api_path(target):
        hints.append(f"{mount} is KV version 2: the API path is {api_path}.")
    elif not any(decisions.values()) and is_allowed(acl, replace(query, path=mount + name), query.operations[-1]):
        hints.append(f'A rule allows {mount}{name}, but {mount} is KV version 2: its paths need "{prefix}/".')
    return hints


REQUEST_FIELDS: Final = {
    "path": Text("API path of the request, below /v1/.", required=True, max_length=PATH_CHARACTERS_MAX),
    "operation": Text(
        "Operation of the request; write is create and update.", "read", choices=_OPERATIONS, ignores_null=True
    ),
}

PATHS: Final = (
    Path(
        "explain",
        fields={
            **REQUEST_FIELDS,
            "parameters": Map("Parameters of the request, for rules that constrain them.", secret=True),
            "wrap_ttl": Duration("TTL of the request's response wrapping."),
            "token": Text("Explain for this token. Needs sudo.", secret=True, ignores_null=True),
            "accessor": Text("Explain for the token with this accessor. Needs sudo.", ignores_null=True),
            "policies": StringList("Explain for a token with these policies. Needs sudo.", ignores_null=True),
            "entity_id": Text("Explain for a token of this entity. Needs sudo.", ignores_null=True),
            "remote_address": Text(
                "Client address to check against the token's bound CIDRs. Needs sudo.", ignores_null=True
            ),
            "proposed_policies": Map(
                "Policy texts by name, which replace or add to the token's policies for this request only.",
                max_items=PROPOSED_POLICIES_MAX,
                ignores_null=True,
                max_length=BULK_LENGTH_MAX,
            ),
        },
        update=explain_request,
        any_token=True,
        where=Where.ANY_NODE,
        in_namespaces=True,
        body_bytes_max=BODY_BYTES_MAX,
        response_fields={
            "path": Text("The path that policies are matched against."),
            "operation": Text("The operation that was explained."),
            "allowed": Bool("Whether the request is allowed without approval or MFA."),
            "reason": Text("Why it is allowed or denied.", choices=tuple(reason.value for reason in Reason)),
            "summary": Text("The decision and its reason as a sentence."),
            "policies": StringList("The policies that were evaluated."),
            "operations": Map("The decision by operation; for a write, both create and update."),
            "capabilities": StringList("The capabilities of the deciding rules."),
            "missing_capabilities": StringList("The capabilities that the request needs and the token lacks."),
            "rules": AnyValue("The deciding rules, each with policy, line, path, resolved_path and capabilities."),
            "overridden_rules": AnyValue("The other rules that match the path."),
            "skipped_rules": AnyValue("Rules that have expired, or whose template has no usable value."),
            "constraint": AnyValue("The name and parameter of the violated constraint, or null."),
            "suggested_rule": Text("A rule in HCL that allows the request and changes no other decision."),
            "factors": AnyValue("The approvals that the request needs: name, approvals, group_names and group_ids."),
            "mfa_methods": StringList("The MFA methods that the request needs."),
            "condition_rules": AnyValue("The rules that require approval or MFA for the request."),
            "hints": StringList("Likely mistakes in the path or the policies."),
        },
        reaches=Reach.CHECKED_BY_HANDLER,
        write_exposure=Exposure.NOTHING,
        help="Explain why a request is allowed or denied.",
        description="Any token may explain its own requests unless a policy denies this path. The response does not "
        "depend on whether a secret exists.",
    ),
)
