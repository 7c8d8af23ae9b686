"""Create and remove replication links: a primary issues an activation token, and a secondary redeems it.

A link holds the keys and addresses with which two sites (replicating clusters) communicate.
A *timeline* is a period with one primary. A primary is in the phase `RUNNING`. A secondary is `COPYING` while it
loads a snapshot of the primary, and `STREAMING` while it follows the primary's log.
"""

import hashlib
import re
from dataclasses import dataclass
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_cluster.shipping.envelope import LINK_KEYS_BYTES
from strongroom_node.core.mounts.table import build_default_mounts
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sites import loss_report
from strongroom_node.sites.context import LINKS_MAX, SiteContext
from strongroom_node.sites.fencing import fence
from strongroom_node.sites.full_copy import require_snapshot_support
from strongroom_node.sites.link_client import LinkClient, LinkFailed, LinkRejected, SiteOutdated
from strongroom_node.sites.messages import (
    Acknowledgment,
    Activate,
    ActivationToken,
    SiteStatus,
    decode_token,
    encode_token,
)
from strongroom_node.sites.roles import require_phase
from strongroom_node.sites.state import PROGRESS_KEY, Link, Phase, SiteState
from strongroom_storage.crypto.entropy import random_bytes

_log = structlog.get_logger("replication")

_SECONDARY_ID: Final = re.compile(r"[\w.-]{1,128}", re.ASCII)
_SECRET_BYTES: Final = 32
_DEFAULT_POLICIES: Final = frozenset({"default", "response-wrapping", "root"})


@dataclass(frozen=True, slots=True)
class PeerConnectionSettings:
    """How to reach the other site: an address that overrides its nodes' `api_addr`, and the CAs to trust, in PEM."""

    address: str = ""
    ca_certificates: str = ""


async def issue_token(
    context: SiteContext, secondary_id: str, ttl_seconds: float, access: PeerConnectionSettings
) -> str:
    """Create a link that waits for a secondary, and return its activation token. Raises BadRequest."""
    state = context.store.read_latest()
    now = context.now()
    require_phase(state, {Phase.RUNNING}, "only a primary can issue activation tokens")
    if not _SECONDARY_ID.fullmatch(secondary_id):
        raise BadRequest("id must be 1 to 128 letters, digits, dots, dashes or underscores")
    links = {name: link for name, link in state.links.items() if link.peer_keys or link.secret_expire_time > now}
    if secondary_id in links:
        raise BadRequest(f'the secondary "{secondary_id}" already exists; choose another id, or revoke it first')
    if len(links) >= LINKS_MAX:
        raise BadRequest(f"the limit of {LINKS_MAX} secondaries has been reached; revoke one first")
    name = str(context.settings.read("cluster")["name"])
    secret = random_bytes(_SECRET_BYTES)
    link = replace(
        _create_link(context, secondary_id, name, access),
        secret_hash=hashlib.sha256(secret).digest(),
        secret_expire_time=now + ttl_seconds,
    )
    await context.store.write(replace(state, links=links).with_link(link))
    addresses = context.list_addresses()
    return encode_token(
        ActivationToken(state.cluster_id, name, secondary_id, state.timelines[-1], addresses, link.public_keys, secret)
    )


async def revoke_secondary(context: SiteContext, secondary_id: str) -> None:
    """Delete a link. If it was activated, also rotate the barrier key, because that site has the current key."""
    state = context.store.read_latest()
    require_phase(state, {Phase.RUNNING}, "only a primary can revoke secondaries")
    link = state.links.get(secondary_id)
    if link is None:
        raise BadRequest('no secondary has this id; the command "replication status" lists them')
    await context.store.write(
        replace(state, links={name: other for name, other in state.links.items() if other is not link})
    )
    context.link_statuses.pop(link.id, None)
    if link.peer_keys:
        await context.barrier.keyring.rotate()
    _log.warning("secondary revoked", id=link.id)


async def enable_secondary(
    context: SiteContext, client: LinkClient, encoded_token: str, access: PeerConnectionSettings, *, is_forced: bool
) -> None:
    """Make this cluster a secondary. On BadRequest, nothing has changed.

    A snapshot from the primary will replace all of this cluster's data.
    """
    token = decode_token(encoded_token)
    message = "replication is already enabled on this cluster"
    require_phase(context.store.read_latest(), {Phase.DISABLED}, message)
    require_snapshot_support(context)
    if not is_forced and (existing_data := _describe_existing_data(context)):
        raise BadRequest(
            f"this cluster has {existing_data}, and enabling a secondary replaces all data;"
            " set force=true to discard it"
        )
    link, _, _ = await _activate_link(context, client, token, access)
    state = context.store.read_latest()
    require_phase(state, {Phase.DISABLED}, message)
    state = replace(state, phase=Phase.COPYING, cluster_id=token.cluster_id, upstream=link.id).with_link(link)
    # Also delete the stored replication progress, and any earlier report of lost writes.
    await context.store.write(state, {PROGRESS_KEY: None, **loss_report.build_records(None)})
    _log.warning("secondary enabled", primary=link.id)


async def update_primary(
    context: SiteContext, client: LinkClient, encoded_token: str, access: PeerConnectionSettings, *, is_forced: bool
) -> None:
    """Follow the primary that issued an activation token. On BadRequest, nothing has changed."""
    token = decode_token(encoded_token)
    state = context.store.read_latest()
    _require_secondary(state)
    require_snapshot_support(context)
    if token.cluster_id != state.cluster_id:
        raise BadRequest(
            f"the token is from a foreign cluster: its cluster_id is {token.cluster_id[:64]!r}, and this site's is"
            f" {state.cluster_id!r}; to replace all data here, call secondary/disable and secondary/enable"
        )
    is_primary_superseded = bool(state.timelines) and state.timelines[-1].supersedes(token.timeline)
    if is_primary_superseded and not is_forced:
        raise BadRequest(
            "the token is from a primary that has been superseded; set force=true to discard the later writes"
        )
    link, site_status, keyring = await _activate_link(context, client, token, access)
    # Adopt the primary's keyring before storing the new link keys. A removed node still has the old barrier keys, and
    # could otherwise decrypt the link keys from a later copy of the storage.
    if context.store.read_latest().phase is Phase.STREAMING:
        await context.adopt_keyring(keyring)
    state = context.store.read_latest()
    _require_secondary(state)
    if state.phase is Phase.DEMOTED:
        # This former primary may have writes that are missing from the new primary's history.
        state = fence(state, context.site_id, site_status)
    can_keep_streaming = (
        state.phase is Phase.STREAMING and context.store.read_latest_progress().position.site == site_status.site
    )
    # This site may have writes that the new primary, formerly another secondary, never received.
    needs_snapshot = state.needs_snapshot or (bool(state.timelines) and not can_keep_streaming)
    state = replace(
        state,
        phase=Phase.STREAMING if can_keep_streaming else Phase.COPYING,
        needs_snapshot=needs_snapshot,
        upstream=link.id,
        links={link.id: link},
    )
    await context.store.write(state)
    _log.warning("replication primary changed", primary=link.id, needs_copy=not can_keep_streaming)


def _require_secondary(state: SiteState) -> None:
    if not state.is_secondary:
        raise BadRequest(f"only a secondary can follow another primary; this cluster's mode is {state.mode}")


def _create_link(context: SiteContext, link_id: str, id_at_peer: str, access: PeerConnectionSettings) -> Link:
    private_keys = random_bytes(LINK_KEYS_BYTES)
    return Link(
        id=link_id,
        id_at_peer=id_at_peer,
        private_keys=private_keys,
        public_keys=context.load_keys(private_keys).public,
        address=access.address,
        ca_certificates=access.ca_certificates,
    )


async def _activate_link(
    context: SiteContext, client: LinkClient, token: ActivationToken, access: PeerConnectionSettings
) -> tuple[Link, SiteStatus, bytes]:
    """Use an activation token. Return the link, and the primary's status and encoded keyring. Raises BadRequest."""
    link = _create_link(context, token.primary_name, token.secondary_id, access)
    link = replace(link, peer_keys=token.public_keys, peer_addresses=token.addresses)
    try:
        response, site_status = await client.call(link, Activate(token.secret, access.ca_certificates), Acknowledgment)
    except SiteOutdated as error:  # an older primary reports its format only after it has accepted the token
        raise BadRequest(f"{error}; then revoke this secondary at the primary, and use a new token") from error
    except LinkRejected as error:
        raise BadRequest(f"the primary rejected the token: {error}") from error
    except LinkFailed as error:
        raise BadRequest(f"the primary is unreachable; check primary_api_addr and ca_file: {error}") from error
    link = replace(
        link, peer_site=site_status.site, peer_format=site_status.format, peer_addresses=site_status.addresses
    )
    return link, site_status, response.data


def _describe_existing_data(context: SiteContext) -> str:
    """Name something that an operator has created in this cluster, or return ""."""
    mounts = sorted(
        context.namespaces.root.components.mounts.all().keys() - {mount.path for mount in build_default_mounts(0.0)}
    )
    if mounts:
        return f'the mount "{mounts[0]}"'
    if context.barrier.view("ns/").list_page(limit=1):
        return "namespaces"
    if set(context.barrier.view("sys/policy/acl/").list_page(limit=len(_DEFAULT_POLICIES) + 1)) - _DEFAULT_POLICIES:
        return "policies"
    return "entities" if context.barrier.view("identity/entity/id/").list_page(limit=1) else ""
