"""The Kubernetes objects of one lease: their names, RBAC rules and manifests. Nothing here performs I/O."""

import re
from typing import Any, Final, NamedTuple

import msgspec

from strongroom_node.engines.kubernetes.engine import Role
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.kubernetes.documents import decode_document
from strongroom_node.sdk.names.usernames import TemplateInvalid, UsernameTemplate

NAME_TEMPLATE: Final = (
    '{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (unix_time) (random 24)'
    " | truncate 62 | lowercase }}"
)
STANDARD_LABELS: Final = {
    "app.kubernetes.io/managed-by": "HashiCorp-Vault",
    "app.kubernetes.io/created-by": "vault-plugin-secrets-kubernetes",
}
"""The labels that Vault sets. Admission policies and clean-up jobs select objects by them."""

NAME_CHARACTERS_MAX: Final = 253
NAMESPACE_CHARACTERS_MAX: Final = 63
RULES_CHARACTERS_MAX: Final = 64 << 10
"""Maximum size of `generated_role_rules`. The built-in `admin` role, the largest in common use, has 6 KiB of rules."""

_RBAC_API_GROUP: Final = "rbac.authorization.k8s.io"
_DNS_LABEL: Final = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?")
_INVALID_NAME_CHARACTERS: Final = re.compile(r"[^A-Za-z0-9-]")


class Manifest(NamedTuple):
    """An object to create, and the URL path of its collection."""

    collection: str
    body: dict[str, Any]

    @property
    def path(self) -> str:
        """Return the URL path of the object."""
        return f"{self.collection}/{self.body['metadata']['name']}"


class PolicyRule(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, rename="camel"):
    """An RBAC rule. Unknown fields are rejected: a misspelled `resourceNames` would widen the rule."""

    verbs: list[str]
    api_groups: list[str] | None = None
    resources: list[str] | None = None
    resource_names: list[str] | None = None
    non_resource_urls: list[str] | None = msgspec.field(default=None, name="nonResourceURLs")


class RuleDocument(msgspec.Struct, frozen=True):
    """`generated_role_rules`. Other fields are allowed, so that it can be the manifest of a Role."""

    rules: tuple[PolicyRule, ...] = ()


class NameInvalid(BadRequest):
    """A valid template generates a name that Kubernetes rejects."""


def is_valid_namespace_name(name: str) -> bool:
    """Return whether a name is a valid namespace, and so is one literal segment of a URL path."""
    return len(name) <= NAMESPACE_CHARACTERS_MAX and _DNS_LABEL.fullmatch(name) is not None


def is_valid_object_name(name: str) -> bool:
    """Return whether a name is valid for a service account, and so is one literal segment of a URL path."""
    return len(name) <= NAME_CHARACTERS_MAX and all(map(_DNS_LABEL.fullmatch, name.split(".")))


def generate_name(role: Role, display_name: str, now: float) -> str:
    """Generate the name of a lease's objects. Invalid characters in the values become `-`. Raises BadRequest."""
    values = {"DisplayName": display_name, "RoleName": role.name}
    values = {field: _INVALID_NAME_CHARACTERS.sub("-", value).lower() for field, value in values.items()}
    try:
        name = UsernameTemplate(role.name_template or NAME_TEMPLATE, values).fill(values, now)
    except TemplateInvalid as error:
        raise BadRequest(f"invalid name_template: {str(error).replace('username template', 'template')}") from None
    if not is_valid_object_name(name):
        raise NameInvalid(
            f"name_template generates {name[:NAME_CHARACTERS_MAX]!r}, but a Kubernetes name must consist of at most "
            f"{NAME_CHARACTERS_MAX} lower-case letters and digits, with - and . between them"
        )
    return name


def parse_rules(text: str) -> tuple[dict[str, list[str]], ...]:
    """Parse the `rules` of a JSON or YAML document. Raises BadRequest. Large YAML is slow, so use a thread."""
    try:
        rules = decode_document(text, RuleDocument, RULES_CHARACTERS_MAX).rules
    except ValueError as error:
        raise BadRequest(f"failed to parse 'generated_role_rules': {error}") from None
    if not rules:
        raise BadRequest("failed to parse 'generated_role_rules': expected an object with a list of \"rules\"")
    return tuple(msgspec.to_builtins(rules))


def build_account_path(namespace: str, name: str) -> str:
    """Return the URL path of a service account. The caller must have validated both names."""
    return f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}"


def plan_objects(role: Role, namespace: str, name: str, *, is_cluster_wide: bool) -> list[Manifest]:
    """Return the objects to create, in order.

    The binding is last, so that it never refers to a role or an account that the lease did not create.
    """
    metadata = {"name": name, "labels": role.extra_labels | STANDARD_LABELS, "annotations": role.extra_annotations}

    def build_rbac_object(kind: str, **body: Any) -> Manifest:
        scope = "" if kind.startswith("Cluster") else f"/namespaces/{namespace}"
        header = {"apiVersion": f"{_RBAC_API_GROUP}/v1", "kind": kind, "metadata": metadata}
        return Manifest(f"/apis/{_RBAC_API_GROUP}/v1{scope}/{kind.lower()}s", header | body)

    account = Manifest(
        f"/api/v1/namespaces/{namespace}/serviceaccounts",
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata},
    )
    binding = build_rbac_object(
        "ClusterRoleBinding" if is_cluster_wide else "RoleBinding",
        roleRef={
            "apiGroup": _RBAC_API_GROUP,
            "kind": role.kubernetes_role_type,
            "name": role.kubernetes_role_name or name,
        },
        subjects=[{"kind": "ServiceAccount", "namespace": namespace, "name": name}],
    )
    if role.kubernetes_role_name:
        return [account, binding]
    return [build_rbac_object(role.kubernetes_role_type, rules=role.rules), account, binding]
