"""Parse and evaluate SCIM resources, patches and filters with `scim2_models`. No I/O.

Import this module on first use, and call it in a thread: the import takes half a second, and a call milliseconds.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Any, Final

import msgspec
from pydantic import ValidationError
from scim2_models import Context, Error, PatchOp, ResponseParameters, SCIMException, ScimFilter
from scim2_models.path import CompareOperator, Comparison, FilterNode, LogicalExpr, LogicalOperator, Not, Path

from strongroom_node.engines.identity.engine import NAME_BYTES_MAX
from strongroom_node.engines.identity.scim import messages
from strongroom_node.engines.identity.scim.messages import Change, Document, get_attribute
from strongroom_node.engines.identity.scim.schemas import MODELS, POLICY, EnterpriseUser, build_discovery_documents
from strongroom_node.identity.scim import Kind
from strongroom_node.sdk.internal.scim import SCIMInvalid

__all__ = ["build_discovery_documents"]

_NAME_ATTRIBUTES: Final = {"user": "userName", "group": "displayName"}
_DISCARDED_ATTRIBUTES: Final = frozenset({"schemas", "id", "meta", "groups", "password"})
"""Read-only attributes, which clients send back, and the password. The library's errors could quote a password."""
_ACCESS_ATTRIBUTES: Final = {"user": {"username", "externalid", "active"}, "group": {"displayname", "externalid"}}
"""The attributes on which access depends, besides a group's members. All others are only stored."""
_CORE_ATTRIBUTES: Final = {
    kind: {name.replace("_", "") for name in model.model_fields} for kind, model in MODELS.items()
}
_VAULT_EXTENSION: Final = "urn:ietf:params:scim:schemas:extension:vault:"
_DETAIL_CHARACTERS_MAX: Final = 300
_MANAGER: Final = f"{EnterpriseUser.__schema__}:manager"
_STRING_OR_MANAGER: Final = re.compile(
    rf'("(?:[^"\\]|\\.)*")|(?<![\w:.])(?:manager|{re.escape(_MANAGER)})(?= +eq )', re.IGNORECASE
)
"""Finds a comparison of `manager` outside a filter's strings. Entra ID omits its schema, and means its `value`."""


@contextmanager
def _translate_errors(message: str, scim_type: str = "") -> Iterator[None]:
    """Raise SCIMInvalid for an error of the library. `scim_type` overrides the library's keyword."""
    try:
        with POLICY:
            yield
    except (ValidationError, SCIMException) as error:
        cause = error.to_error() if isinstance(error, SCIMException) else Error.from_validation_error(error.errors()[0])
        detail = str(cause.detail)[:_DETAIL_CHARACTERS_MAX]
        raise SCIMInvalid(scim_type or cause.scim_type or "invalidValue", message, detail) from None


def _bind(generic_type: Any, kind: Kind) -> Any:
    """Parameterize one of the library's generic types with the model of users or groups."""
    return generic_type[MODELS[kind]]


def _normalize_path(kind: Kind, path: str) -> str:
    """Return an attribute's path in lower case, without the URN of the core schema."""
    return path.strip().lower().removeprefix(f"{MODELS[kind].__schema__}:".lower())


def parse_resource(kind: Kind, body: Document) -> Change:
    """Parse the body of a POST or PUT. Raises SCIMInvalid."""
    if len(body) > messages.VALUES_MAX:
        raise SCIMInvalid("invalidValue", f"the attributes exceed the limit of {messages.VALUES_MAX} values")
    attributes = {}
    member_ids: list[str] = []
    for key, value in body.items():
        name = _normalize_path(kind, key)
        if kind == "group" and name == "members":
            member_ids += _parse_member_ids(value)
        elif name not in _DISCARDED_ATTRIBUTES and value is not None:
            attributes[key] = value
    messages.check_values([attributes])
    with _translate_errors(f"invalid {kind}"):
        change = _build_change(kind, _validate_resource(kind, attributes))
    return replace(change, members=dict.fromkeys(member_ids, True), replaces_members=kind == "group")


def _validate_resource(kind: Kind, attributes: Document) -> Any:
    """Return the model of a resource, without the invalid values of attributes that are only stored."""

    def validate(values: Document) -> Any:
        payload = {**values, "schemas": _list_schemas(kind)}
        return MODELS[kind].model_validate(payload, scim_ctx=Context.RESOURCE_CREATION_REQUEST)

    required = {key: value for key, value in attributes.items() if _decides_access(kind, key)}
    optional = {key: value for key, value in attributes.items() if key not in required}
    # The library would ignore an attribute whose name has the URN of the core schema.
    required = {_normalize_path(kind, key): value for key, value in required.items()}
    try:
        return validate(required | optional)
    except ValidationError, SCIMException:
        valid = {key: value for key, value in optional.items() if _succeeds(validate, {**required, key: value})}
        return validate(required | valid)


def _succeeds(call: Callable[[Any], object], argument: object) -> bool:
    try:
        call(argument)
    except ValidationError, SCIMException:
        return False
    return True


def _decides_access(kind: Kind, path: str) -> bool:
    """Return whether access depends on an attribute.

    Raises SCIMInvalid for an unknown core attribute, which may be a misspelled `active`, and for Vault's extensions,
    whose sender expects metadata or aliases.
    """
    path = _normalize_path(kind, path)
    name = path.partition("[")[0].partition(".")[0]
    if path in _ACCESS_ATTRIBUTES[kind]:
        return True
    is_extension = ":" in name and not name.startswith((_VAULT_EXTENSION, "urn:ietf:params:scim:schemas:core:"))
    if not is_extension and (name not in _CORE_ATTRIBUTES[kind] or name in _ACCESS_ATTRIBUTES[kind]):
        raise SCIMInvalid("invalidPath", "unknown attribute", path[:_DETAIL_CHARACTERS_MAX])
    return False


def _list_schemas(kind: Kind) -> list[str]:
    return [str(MODELS[kind].__schema__), *MODELS[kind].get_extension_models()]


def _build_change(kind: Kind, resource: Any) -> Change:
    attributes = resource.model_dump(scim_ctx=Context.RESOURCE_CREATION_REQUEST)
    attributes = {name: value for name, value in attributes.items() if name not in _DISCARDED_ATTRIBUTES}
    name = attributes.pop(_NAME_ATTRIBUTES[kind], "")
    if not messages.is_valid_name(name):
        raise SCIMInvalid("invalidValue", f"{_NAME_ATTRIBUTES[kind]} must be 1 to {NAME_BYTES_MAX} printable bytes")
    messages.check_values([attributes])
    if len(msgspec.json.encode(attributes)) > messages.USER_BODY_BYTES_MAX:
        raise SCIMInvalid("invalidValue", f"the attributes exceed the limit of {messages.USER_BODY_BYTES_MAX} bytes")
    return Change(name, attributes, active=attributes.get("active"))


def _parse_member_ids(value: Any) -> list[str]:
    members = [] if value is None else value if isinstance(value, list) else [value]
    member_ids: list[Any] = [get_attribute(member, "value") if isinstance(member, dict) else None for member in members]
    if not all(isinstance(member_id, str) for member_id in member_ids):
        raise SCIMInvalid("invalidValue", "each member must be an object whose value is the ID of a user")
    return member_ids


def apply_patch(kind: Kind, name: str, attributes: Document, body: Document) -> Change:
    """Apply the body of a PATCH to a resource's name and stored attributes. Raises SCIMInvalid.

    The library would need all members of a group, so operations on them are evaluated here.
    """
    operations = []
    members: dict[str, bool] = {}
    replaces_members = False
    for operation in _split_operations(body):
        path = _normalize_path(kind, operation["path"])
        if kind == "group" and path.partition("[")[0].partition(".")[0] == "members":
            replaces_members |= _apply_member_operation(operation, members)
        elif kind == "user" and path in {"manager", _MANAGER.lower()}:
            value = None if operation["op"] == "remove" else operation["value"]
            operations.append({**operation, "path": _MANAGER, "value": value})
        elif path not in _DISCARDED_ATTRIBUTES:
            operations.append(operation)
    change = _patch_attributes(kind, name, attributes, operations) if operations else Change(name, attributes)
    return replace(change, members=members, replaces_members=replaces_members)


def _split_operations(body: Document) -> list[Document]:
    """Return a patch's operations, each with a lowercase `op` and a path. One without a path is split by attribute."""
    operations = get_attribute(body, "operations")
    if not isinstance(operations, list) or not operations:
        raise SCIMInvalid("invalidSyntax", "Operations must be a list of one or more operations")
    split_operations: list[Document] = []
    for operation in operations:
        verb = get_attribute(operation, "op") if isinstance(operation, dict) else None
        if not isinstance(verb, str) or verb.lower() not in {"add", "remove", "replace"}:
            raise SCIMInvalid("invalidSyntax", "op must be add, remove or replace")
        verb = verb.lower()
        path = get_attribute(operation, "path")
        value = get_attribute(operation, "value")
        if verb != "remove" and "value" not in map(str.lower, operation):
            raise SCIMInvalid("invalidValue", "add and replace need a value")
        if not path and (verb == "remove" or not isinstance(value, dict)):
            raise SCIMInvalid("noTarget", "an operation needs a path, unless it adds or replaces an object")
        targets = [(path, value)] if path else value.items()
        if len(split_operations) + max(len(targets), 1) > messages.OPERATIONS_MAX:
            raise SCIMInvalid("invalidValue", f"the patch exceeds the limit of {messages.OPERATIONS_MAX} operations")
        split_operations += (
            {"op": verb, "path": messages.check_expression(target, "invalidPath"), "value": target_value}
            for target, target_value in targets
        )
    return split_operations


def _apply_member_operation(operation: Document, members: dict[str, bool]) -> bool:
    """Record an operation's effect in `members`. Return whether it removes all members that it does not name."""
    verb = operation["op"]
    if _normalize_path("group", operation["path"]) != "members":
        with _translate_errors("invalid path"):
            path = _bind(Path, "group")(operation["path"])
        if verb != "remove" or path.value_filter is None or not path.endswith("]"):
            raise SCIMInvalid("invalidPath", "members can be selected only to remove them")
        members.update(dict.fromkeys(_list_selected_ids(path.value_filter), False))
        return False
    # An empty list removes no member. Only a removal without any value means all members.
    replaces_members: bool = verb == "replace" or (verb == "remove" and operation["value"] is None)
    if replaces_members:
        members.clear()
    members.update(dict.fromkeys(_parse_member_ids(operation["value"]), verb != "remove"))
    return replaces_members


def _list_selected_ids(node: Any) -> list[str]:
    if isinstance(node, LogicalExpr) and node.op is LogicalOperator.or_:
        return [member_id for term in node.terms for member_id in _list_selected_ids(term)]
    if not _is_string_equality(node) or str(node.attr_path).lower() != "value":
        raise SCIMInvalid("invalidFilter", 'members can be selected only with value eq "ID"')
    return [node.value]


def _is_string_equality(node: FilterNode) -> bool:
    return isinstance(node, Comparison) and node.op is CompareOperator.eq and isinstance(node.value, str)


def _patch_attributes(kind: Kind, name: str, attributes: Document, operations: list[Document]) -> Change:
    """Apply operations to everything but the members. `active` is left out, to see whether the patch assigns it."""
    messages.check_values(operations)
    if sum(len(operation["path"]) for operation in operations) > messages.PATH_CHARACTERS_MAX:
        raise SCIMInvalid("invalidPath", f"the paths exceed the limit of {messages.PATH_CHARACTERS_MAX} characters")
    model = MODELS[kind]
    with _translate_errors("invalid patch"):
        payload = {**attributes, "schemas": _list_schemas(kind), _NAME_ATTRIBUTES[kind]: name}
        payload.pop("active", None)
        resource = model.model_validate(payload)
        _apply_operations(kind, resource, operations)
        change = _build_change(kind, resource)
    if "active" in attributes and all(_normalize_path(kind, each["path"]) != "active" for each in operations):
        change.attributes.setdefault("active", attributes["active"])
    return change


def _apply_operations(kind: Kind, resource: Any, operations: list[Document]) -> None:
    """Patch a model, and skip the invalid operations on attributes that are only stored."""

    def apply(selected: list[Document]) -> None:
        message = {"schemas": [str(PatchOp.__schema__)], "Operations": selected}
        _bind(PatchOp, kind).model_validate(message, scim_ctx=Context.RESOURCE_PATCH_REQUEST).patch(resource)

    required = [each for each in operations if _decides_access(kind, each["path"])]
    if _succeeds(apply, operations):  # a patch that fails changes nothing
        return
    for operation in operations:
        if operation in required:
            apply([operation])
        else:
            _succeeds(apply, [operation])


@dataclass(frozen=True, slots=True)
class Filter:
    """A valid filter, with what is needed to evaluate it without loading every resource or member."""

    expression: Any
    equalities: dict[str, str]
    """The value that a matching resource has for these lowercase attributes."""
    member_ids: list[str]
    """The only members of a group on which the result depends."""

    def select(self, documents: list[Document]) -> list[Document]:
        """Return the resources that match."""
        with _translate_errors("invalid filter", "invalidFilter"):
            model = self.expression.model
            return [each for each in documents if self.expression.match(model.model_validate(each))]


def parse_filter(kind: Kind, text: str) -> Filter:
    """Parse the filter of a query. Raises SCIMInvalid."""
    messages.check_expression(text, "invalidFilter")
    text = _STRING_OR_MANAGER.sub(lambda match: match[1] or f"{_MANAGER}.value", text)
    with _translate_errors("invalid filter", "invalidFilter"):
        expression = _bind(ScimFilter, kind)(text)
        member_ids = []
        for term in _iter_terms(expression.ast):
            binding = expression.resolve(term.attr_path)  # raises for an unknown attribute
            if binding is not None and binding.field_name == "members":
                member_ids += _list_compared_members(term)
    root = expression.ast
    terms: Any = root.terms if isinstance(root, LogicalExpr) and root.op is LogicalOperator.and_ else (root,)
    equalities = {_normalize_path(kind, str(term.attr_path)): term.value for term in terms if _is_string_equality(term)}
    return Filter(expression, equalities, member_ids)


def _iter_terms(node: FilterNode) -> Iterator[Any]:
    """Yield the comparisons, presence tests and value selections of a filter."""
    if isinstance(node, LogicalExpr):
        for term in node.terms:
            yield from _iter_terms(term)
    elif isinstance(node, Not):
        yield from _iter_terms(node.expr)
    else:
        yield node


def _list_compared_members(term: Any) -> list[str]:
    if _is_string_equality(term) and (term.attr_path.sub_attr or "value").lower() == "value":
        return [term.value]
    return _list_selected_ids(getattr(term, "val_filter", term))


@dataclass(frozen=True, slots=True)
class Projection:
    """The attributes that a response includes, as `attributes` or `excludedAttributes` select them."""

    kind: Kind
    parameters: Any
    has_members: bool

    def apply(self, documents: list[Document]) -> list[Document]:
        """Return the selected attributes of resources. The caller adds a group's members afterwards."""
        with _translate_errors("invalid attributes"):
            resources = map(MODELS[self.kind].model_validate, documents)
            context = Context.RESOURCE_QUERY_RESPONSE
            return [each.model_dump(scim_ctx=context, response_parameters=self.parameters) for each in resources]


def parse_projection(kind: Kind, included: object, excluded: object) -> Projection:
    """Parse the query parameters `attributes` and `excludedAttributes`. Raises SCIMInvalid."""
    texts = [messages.check_expression(text, "invalidValue") for text in (included, excluded)]
    with _translate_errors("invalid attributes"):
        parameters = _bind(ResponseParameters, kind)(attributes=texts[0], excluded_attributes=texts[1])
    if parameters.attributes:
        has_members = any(_normalize_path(kind, path).partition(".")[0] == "members" for path in parameters.attributes)
    else:
        has_members = all(_normalize_path(kind, path) != "members" for path in parameters.excluded_attributes or ())
    return Projection(kind, parameters, has_members)
