"""EC2 login: a document signed by AWS identifies the instance, and a nonce identifies the returning client."""

import hmac
from typing import Any, Final

import msgspec

from strongroom_node.auth.aws.api import create_account_client
from strongroom_node.auth.aws.documents import IdentityDocument, verify_identity_document
from strongroom_node.auth.aws.engine import EC2, ROLES, AWSAuthEngine, Role
from strongroom_node.auth.aws.instances import check_instance
from strongroom_node.auth.aws.lists import ACCESS_LIST, AccessOrDenyListEntry, load_entry, put_entry
from strongroom_node.auth.aws.tags import RoleTag, verify_instance_tag
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.login import Login, Renewal, require_unchanged
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_storage.crypto.entropy import random_uuid

NONCE_CHARACTERS_MAX: Final = 128


async def login(engine: AWSAuthEngine, request: Request) -> Response:
    """Verify the identity document, then the instance's current state in AWS, then the reauthentication rules."""
    document = verify_identity_document(engine, request.fields)
    name = request.get("role", "") or document.image_id
    role = engine.get_role(name)
    if role is None:
        raise BadRequest(f'entry for role "{name[:64]}" not found')
    if role.auth_type != EC2:
        raise BadRequest(f"auth method ec2 not allowed for role {name[:64]}")
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    aws = await create_account_client(engine, document.account_id)
    instance = await aws.fetch_instance(document.instance_id, document.region, document.account_id)
    await check_instance(aws, role, instance, document.account_id, document.region)
    require_unchanged(role, engine.get_role(name))
    tag = RoleTag(role=name)
    if role.role_tag:
        tag = verify_instance_tag(engine, name, role, instance.tags.get(role.role_tag, ""), instance.id)
    nonce = request.fields.get("nonce")
    if nonce is not None and len(nonce) > NONCE_CHARACTERS_MAX:
        raise BadRequest(f"client nonce exceeding the limit of {NONCE_CHARACTERS_MAX} characters")
    new_nonce = random_uuid() if nonce is None else nonce
    now = engine.system.now()
    expiry = now + _compute_entry_ttl(engine, role, tag.max_ttl)
    with engine.view.transaction() as tx:
        previous_entry = load_entry(tx, ACCESS_LIST, instance.id)
        entry = authorize_instance_login(previous_entry, document, new_nonce, role, tag)
        entry = msgspec.structs.replace(
            entry, role=entry.role or name, created=entry.created or now, updated=now, expires=expiry
        )
        put_entry(tx, ACCESS_LIST, instance.id, entry)
    await tx.commit()
    current_role = engine.get_role(name)  # only a deletion counts here, because the instance has used up its nonce
    require_unchanged(role.role_id, current_role and current_role.role_id)
    nonce_metadata = {"nonce": new_nonce} if nonce is None and not entry.disallow_reauthentication else {}
    return Response(login=_build_login(engine, role, document, name, tag, nonce_metadata))


def _compute_entry_ttl(engine: AWSAuthEngine, role: Role, max_ttl: float) -> float:
    """Return how long a login or renewal keeps an instance on the access list: the longest possible token TTL."""
    return max(role.token.max_ttl, max_ttl, engine.system.max_lease_ttl())


def authorize_instance_login(
    before: AccessOrDenyListEntry | None, document: IdentityDocument, nonce: str, role: Role, tag: RoleTag
) -> AccessOrDenyListEntry:
    """Return the access list entry for an instance, or raise PermissionDenied if it may not log in.

    An empty nonce disables reauthentication for the instance. A new nonce is accepted only after the instance was
    stopped and started, and only if the role allows migration. These rules keep another process that can read the
    identity document from logging in with it.
    """
    is_single_login = role.disallow_reauthentication or tag.disallow_reauthentication or not nonce
    if before is None:
        return AccessOrDenyListEntry(
            created=0,
            expires=0,
            nonce="" if is_single_login else nonce,
            pending_time=document.pending_time,
            disallow_reauthentication=is_single_login,
        )
    if before.disallow_reauthentication or not nonce:
        raise PermissionDenied("reauthentication is disabled")
    if document.pending_time < before.pending_time:
        raise PermissionDenied("instance meta-data is older than the one used for previous login")
    if not hmac.compare_digest(nonce.encode(), before.nonce.encode()):
        may_change_nonce = role.allow_instance_migration and (not role.role_tag or tag.allow_instance_migration)
        if not may_change_nonce or document.pending_time == before.pending_time:
            raise PermissionDenied("client nonce mismatch")
    return msgspec.structs.replace(
        before,
        nonce="" if is_single_login else nonce,
        pending_time=document.pending_time,
        disallow_reauthentication=is_single_login,
    )


def _build_login(
    engine: AWSAuthEngine,
    role: Role,
    document: IdentityDocument,
    name: str,
    tag: RoleTag,
    extra_metadata: dict[str, str],
) -> Login:
    available_metadata = {
        "role_id": role.role_id,
        "account_id": document.account_id,
        "ami_id": document.image_id,
        "image_id": document.image_id,
        "auth_type": EC2,
        "instance_id": document.instance_id,
        "region": document.region,
    }
    identity = engine.get_identity_config()
    metadata = {field_name: available_metadata[field_name] for field_name in identity.ec2_metadata}
    token = _cap_max_ttl(role.token, tag.max_ttl)
    return Login(
        alias=available_metadata[identity.ec2_alias],
        alias_metadata=metadata,
        display_name=document.instance_id,
        metadata={**metadata, **extra_metadata},
        internal={
            "role": name,
            "instance_id": document.instance_id,
            "region": document.region,
            "account_id": document.account_id,
            "max_ttl": tag.max_ttl,
        },
        token=token if tag.policies is None else msgspec.structs.replace(token, policies=tag.policies),
        records=(ROLES.prefix + name.lower(),),
    )


def _cap_max_ttl(token: TokenParams, max_ttl: float) -> TokenParams:
    """Cap the token's max TTL at that of the role tag; 0 means no limit."""
    capped_ttl = min(token.max_ttl, max_ttl) if token.max_ttl and max_ttl else token.max_ttl or max_ttl
    return msgspec.structs.replace(token, max_ttl=capped_ttl)


async def renew(engine: AWSAuthEngine, request: Request, role: Role, login_data: dict[str, Any]) -> Response:
    """Renew a token and extend the instance's access list entry.

    Raises PermissionDenied unless the instance is still running and on the access list.
    """
    if request.auth is None:
        raise PermissionDenied
    _require_access_entry(engine.view, login_data["instance_id"])
    aws = await create_account_client(engine, login_data["account_id"])
    await aws.fetch_instance(login_data["instance_id"], login_data["region"], login_data["account_id"])
    now = engine.system.now()
    expiry = now + _compute_entry_ttl(engine, role, login_data["max_ttl"])
    with engine.view.transaction() as tx:
        entry = _require_access_entry(tx, login_data["instance_id"])
        put_entry(
            tx,
            ACCESS_LIST,
            login_data["instance_id"],
            msgspec.structs.replace(entry, updated=now, expires=expiry),
        )
    await tx.commit()
    return Response(login=Renewal(token=_cap_max_ttl(role.token, login_data["max_ttl"])))


def _require_access_entry(source: Any, instance_id: str) -> AccessOrDenyListEntry:
    """Return an instance's access list entry from a view or transaction. Raise PermissionDenied if it has none."""
    entry = load_entry(source, ACCESS_LIST, instance_id)
    if entry is None:
        raise PermissionDenied("failed to renew entry: the instance was removed from the access list")
    return entry
