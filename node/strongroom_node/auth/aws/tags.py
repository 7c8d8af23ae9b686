"""Role tags: HMAC-protected EC2 tags that restrict the policies and the TTL that a role grants to an instance."""

import hmac
from typing import Final

import msgspec

from strongroom_node.auth.aws.engine import AWSAuthEngine, Role
from strongroom_node.auth.aws.lists import DENY_LIST, AccessOrDenyListEntry, declare_list_paths, load_entry, put_entry
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Bool, Duration, Name, StringList, Text
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import sanitize_policies
from strongroom_storage.crypto.entropy import random_bytes

TAG_CHARACTERS_MAX: Final = 255
"""The longest tag value that EC2 accepts."""


class RoleTag(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The contents of a role tag. `policies` is None for all policies of the role."""

    role: str
    policies: tuple[str, ...] | None = None
    max_ttl: float = 0.0
    instance_id: str = ""
    disallow_reauthentication: bool = msgspec.field(name="once", default=False)
    allow_instance_migration: bool = msgspec.field(name="migrates", default=False)

    def serialize(self, key: bytes, nonce: str) -> str:
        """Serialize and sign the tag in Vault's format."""
        reauthentication_flag, migration_flag = (
            str(flag).lower() for flag in (self.disallow_reauthentication, self.allow_instance_migration)
        )
        parts = [f"v1:{nonce}:r={self.role}:d={reauthentication_flag}:m={migration_flag}"]
        if self.policies is not None:
            parts.append("p=" + ",".join(self.policies))
        if self.instance_id:
            parts.append(f"i={self.instance_id}")
        if self.max_ttl:
            parts.append(f"t={int(self.max_ttl)}")
        text = ":".join(parts)
        return f"{text}:{_compute_mac(key, text)}"


def _compute_mac(key: bytes, text: str) -> str:
    return encode_base64(hmac.digest(key, text.encode(), "sha256"))


def parse_tag(value: str, key: bytes) -> RoleTag:
    """Parse a tag value. Raise ValueError unless it was signed with the role's key."""
    text, _, mac = value.rpartition(":")
    if not key or not hmac.compare_digest(mac.encode(), _compute_mac(key, text).encode()):
        raise ValueError("role tag signature verification failed")
    parts = dict(part.partition("=")[::2] for part in text.split(":")[2:])
    policies = parts.get("p")
    return RoleTag(
        role=parts["r"],
        policies=None if policies is None else sanitize_policies(policies.split(",")),
        max_ttl=float(parts.get("t", 0)),
        instance_id=parts.get("i", ""),
        disallow_reauthentication=parts["d"] == "true",
        allow_instance_migration=parts["m"] == "true",
    )


def verify_instance_tag(engine: AWSAuthEngine, name: str, role: Role, value: str, instance_id: str) -> RoleTag:
    """Return an instance's role tag. Raise PermissionDenied unless it is valid for this login."""
    try:
        tag = parse_tag(value, role.tag_key)
    except ValueError as error:
        raise PermissionDenied(str(error)) from error
    if tag.role != name.lower() or tag.instance_id not in {"", instance_id}:
        raise PermissionDenied("role tag was created for a different role or instance")
    if load_entry(engine.view, DENY_LIST, value) is not None:
        raise PermissionDenied("role tag is deny listed")
    if not set(tag.policies or ()) <= {*role.token.policies, "default"}:
        raise PermissionDenied("policies on the role tag must be subset of policies on the role")
    return tag


async def create_tag(engine: AWSAuthEngine, request: Request) -> Response | None:
    """Create a role tag value for an operator to set on an instance."""
    name = validate_name(request.fields["role"])
    role = engine.get_role(name)
    if role is None or not role.role_tag:
        raise BadRequest("tag creation is not enabled for this role" if role else f"entry not found for role {name}")
    tag = RoleTag(
        role=name,
        policies=sanitize_policies(request.fields["policies"]) if request.has("policies") else None,
        max_ttl=request.get("max_ttl", 0.0),
        instance_id=request.get("instance_id", "").lower(),
        disallow_reauthentication=request.get("disallow_reauthentication", False),
        allow_instance_migration=request.get("allow_instance_migration", False),
    )
    if tag.disallow_reauthentication and tag.allow_instance_migration:
        raise BadRequest("cannot set both disallow_reauthentication and allow_instance_migration")
    if any(separator in text for text in (tag.instance_id, *(tag.policies or ())) for separator in ":=,"):
        raise BadRequest("a role tag cannot contain names with colons, commas or equals signs")
    value = tag.serialize(role.tag_key, encode_base64(random_bytes(8)))
    if len(value) > TAG_CHARACTERS_MAX:
        raise BadRequest(f"role tag 'value' exceeding the limit of {TAG_CHARACTERS_MAX} characters")
    response = Response(data={"tag_key": role.role_tag, "tag_value": value})
    if not set(tag.policies or ()) <= {*role.token.policies, "default"}:
        response.warn("Policies on the tag are not a subset of those of the role, so logins with it will fail.")
    return response


async def deny_tag(engine: AWSAuthEngine, value: str) -> None:
    """Add a role tag to the deny list. Raise BadRequest if its signature does not verify."""
    parts = dict(part.partition("=")[::2] for part in value.split(":"))
    role = engine.get_role(parts.get("r", ""))
    try:
        tag = parse_tag(value, b"" if role is None else role.tag_key)
    except ValueError as error:
        raise BadRequest("failed to verify the role tag") from error
    now = engine.system.now()
    with engine.view.transaction() as tx:
        expiry = now + max(tag.max_ttl, engine.system.max_lease_ttl())
        put_entry(tx, DENY_LIST, value, AccessOrDenyListEntry(created=now, expires=expiry))
    await tx.commit()


PATHS = (
    Path(
        "role/{role}/tag",
        fields={
            "role": Name("Name of the role."),
            "policies": StringList(
                "Subset of the role's policies to grant. Default: all of them.", values_from="/sys/policies/acl"
            ),
            "max_ttl": Duration("Maximum TTL of tokens issued with the tag."),
            "instance_id": Text("ID of the only instance that may use the tag."),
            "allow_instance_migration": Bool(
                "Let the instance log in with a new nonce once it was stopped and started."
            ),
            "disallow_reauthentication": Bool("Allow only one login for the instance."),
        },
        update=create_tag,
        write_exposure=Exposure.CREDENTIAL,
        help="Create a role tag, which further restricts a role for an instance.",
        title="Create a role tag",
        ui_shown_if=({"role_tag": True},),
    ),
    *declare_list_paths(DENY_LIST, deny_tag),
)
