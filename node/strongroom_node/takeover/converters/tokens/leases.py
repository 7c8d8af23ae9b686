"""Convert the leases of secrets. Lease IDs are kept; the stored response, which contains the secret, is dropped.

`namespace.item(...)` converts one lease atomically. Raising `Obsolete` in its block drops a lease that no client can
use. Raising `Omitted` skips the lease and reports the reason. `mount.omission` is the reason why a mount is skipped.
"""

from msgspec.structs import replace

from strongroom_node.expiration.owners import ANCESTOR_TOKEN_ORIGIN, get_token_origin
from strongroom_node.expiration.revocation import ERROR_CHARACTERS_MAX
from strongroom_node.expiration.schedule import ATTEMPTS_MAX, IRREVOCABLE_RETRY_SECONDS
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.lease_index.lease import Lease
from strongroom_node.takeover.context import SourceLease, SourceMount, SourceNamespace
from strongroom_node.takeover.converters.tokens.entries import LEASE_PREFIX
from strongroom_node.takeover.converters.tokens.omissions import LEASES, OmissionCounter, build_omission_path
from strongroom_node.takeover.converters.tokens.owners import OwnerIndex
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome
from strongroom_node.tokens import vault_tokens


def convert_leases(namespace: SourceNamespace, owners: OwnerIndex, omissions: OmissionCounter) -> None:
    """Convert the leases that were not already converted with their tokens."""
    index = LeaseIndex(namespace.components.scope)
    now = namespace.conversion.now
    for record in namespace.scan(LEASE_PREFIX):
        mount = namespace.find_mount(record.name)
        with namespace.item(build_omission_path(mount), "leases") as item:
            fields = item.read_json(record)
            if not fields.has("secret"):
                raise Obsolete  # the lease of a token that no longer exists
            if mount is None or mount.omission:
                raise Omitted("its mount does not exist" if mount is None else mount.omission)
            lease = _read_lease(mount, item, fields, record.name)
            lease = _assign_owner(namespace, item, lease, fields.text("client_token"), owners)
            if error := fields.text("revokeErr"):
                lease = _mark_irrevocable(lease, error, now)
            elif lease.token and lease.expire_time > now and mount.converter.reuse_inputs is not None:
                owner_index = namespace.components.tokens.view.get_modify_index("id/" + lease.token)
                mount.allow_reuse(item, valid_until=lease.expire_time, owner_index=owner_index)
            index.put(item.tx, lease, None)
        if mount is not None and item.is_converted and 0 < lease.expire_time <= now:
            mount.report_expired_lease()
        omissions.count(item, LEASES)


def _read_lease(mount: SourceMount, item: Item, fields: JSONFields, lease_id: str) -> Lease:
    fields.ignore("lease_id", "login_role", "token_type", "version")
    secret = fields.object("secret")
    secret.ignore("LeaseID")
    internal = secret.object("internal_data")
    source = SourceLease(
        id=lease_id,
        secret_type=internal.text("secret_type"),
        internal=internal,
        data=fields.raw("data") or {},
        issue_time=fields.time("issue_time"),
        expire_time=fields.time("expire_time"),
        token=fields.text("client_token"),
    )
    converted = mount.converter.convert_lease(mount, item, source)
    last_renewal = fields.time("last_renewal_time")
    item.report_write_time(max(source.issue_time, last_renewal))
    return Lease(
        id=lease_id,
        path=fields.text("path").rstrip("/"),
        kind=converted.kind,
        mount=mount.entry.path,
        mount_accessor=mount.entry.accessor,
        internal=converted.internal,
        system=converted.system,
        issue_time=source.issue_time,
        expire_time=source.expire_time,
        due=source.expire_time,  # the time of the next revocation attempt
        last_renewal=last_renewal,
        ttl=secret.seconds("lease"),
        max_ttl=secret.seconds("max_ttl"),
        renewable=secret.boolean("renewable"),
    )


def _assign_owner(namespace: SourceNamespace, item: Item, lease: Lease, token: str, owners: OwnerIndex) -> Lease:
    """Link a lease to the token that owns it. The lease expires now if that token is obsolete or omitted."""
    if token.startswith(vault_tokens.BATCH_PREFIXES):
        claims = vault_tokens.decrypt_batch_token(namespace.store.keyring.terms, token)
        if claims is None:
            return replace(lease, expiry_limit=lease.expire_time)
        is_ancestor_namespace_token = claims.entry.namespace != namespace.namespace.token_namespace_id
        origin = ANCESTOR_TOKEN_ORIGIN if is_ancestor_namespace_token else get_token_origin(claims.entry)
        lease = replace(_cap_expiry(lease, claims.entry.expire_time), expiry_limit=claims.entry.expire_time)
        lease = replace(lease, batch_token_origin=origin)
        token = claims.parent_token
    owner = owners.find(vault_tokens.extract_stored_token(token), namespace) if token else None
    if owner is None:
        return lease
    if owner.outcome is not Outcome.CONVERTED:
        # If the token's source record was not found, the token is only assumed to be omitted. The lease then keeps its
        # expiry, because an assumption does not justify revoking a live credential.
        return lease if owner.record is None else _cap_expiry(lease, namespace.conversion.now)
    namespace.components.tokens.register_owning_token(item.tx, owner.key)
    return replace(lease, token=owner.key)


def _cap_expiry(lease: Lease, limit: float) -> Lease:
    expire_time = min(lease.expire_time or limit, limit)
    return replace(lease, expire_time=expire_time, due=expire_time)


def _mark_irrevocable(lease: Lease, error: str, now: float) -> Lease:
    return replace(
        _cap_expiry(lease, now),
        is_irrevocable=True,
        attempts=ATTEMPTS_MAX,
        error=error[:ERROR_CHARACTERS_MAX],
        due=now + IRREVOCABLE_RETRY_SECONDS,
    )
