"""`sys/replication/`: disaster recovery replication to another site, with Vault's paths."""

import asyncio
import re
from pathlib import Path as FilePath
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import asdict, replace

from strongroom_client.common.paths import is_file
from strongroom_node.core.ceremonies import endpoints
from strongroom_node.core.ceremonies.access import CeremonyFamily
from strongroom_node.core.denied_objects import find_denied_paths
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Ignored, Int, Text, Unsupported
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Handler, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, WrapInfo, build_top_level_response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.sdk.web import create_tls_context, parse_base_url
from strongroom_node.sites import activation, loss_report, roles
from strongroom_node.sites.activation import PeerConnectionSettings
from strongroom_node.sites.admission import OPERATION_TOKEN_FIELD, require_secondary
from strongroom_node.sites.loss_report import LossReport
from strongroom_node.sites.messages import TOKEN_CHARACTERS_MAX
from strongroom_node.sites.object_names import list_named_paths
from strongroom_node.system.seal.ceremonies import (
    GENERATE_ROOT_FIELDS,
    SECRET_FIELDS,
    SHARE_FIELDS,
    authorize_ceremony_request,
)

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

TOKEN_TTL_SECONDS_DEFAULT: Final = 1800.0
TOKEN_TTL_SECONDS_MAX: Final = 7 * 24 * 3600.0

KEEP_LOG_BYTES_MIN: Final = 1 << 20

STALENESS_SECONDS_MIN: Final = 2.0
"""The lowest allowed `max_staleness`. The lag of a standby on an idle secondary reaches 1.25 seconds."""

CA_BYTES_MAX: Final = 48 << 10
"""Size limit of the CA bundle for one peer site, about 25 certificates. All such bundles must fit in one record."""


async def read_status(engine: SystemEngine, _request: Request) -> Response:
    """Return this site's replication status."""
    return Response(data=await engine.core.replication.read_status())


async def read_combined_status(engine: SystemEngine, _request: Request) -> Response:
    """Return the status of DR replication and of performance replication, which is always disabled."""
    return Response(data={"dr": await engine.core.replication.read_status(), "performance": {"mode": "disabled"}})


async def enable_primary(engine: SystemEngine, request: Request) -> None:
    """Make this cluster a primary."""
    await roles.enable_primary(engine.core.replication.context, _parse_keep_log_bytes(request))


async def disable_primary(engine: SystemEngine, _request: Request) -> None:
    """Disable replication on a primary."""
    await roles.disable(engine.core.replication.context, "primary")


async def demote_primary(engine: SystemEngine, _request: Request) -> None:
    """Stop accepting writes, so that a secondary can be promoted without losing any."""
    await roles.demote(engine.core.replication.context)


async def issue_secondary_token(engine: SystemEngine, request: Request) -> Response:
    """Issue an activation token. It is returned in `wrap_info`, where Vault's clients expect it."""
    ttl: float = request.get("ttl")
    if not 1 <= ttl <= TOKEN_TTL_SECONDS_MAX:
        raise BadRequest("ttl must be between 1 second and 7 days")
    connection_settings = await _parse_connection_settings(request, "secondary_api_addr")
    token = await activation.issue_token(
        engine.core.replication.context, request.get("id", ""), ttl, connection_settings
    )
    return Response(wrap_info=WrapInfo(token, "", int(ttl), format_rfc3339(engine.components.now()), request.path))


async def revoke_secondary(engine: SystemEngine, request: Request) -> None:
    """Revoke a secondary, or its unused activation token."""
    await activation.revoke_secondary(engine.core.replication.context, request.get("id", ""))


async def enable_secondary(engine: SystemEngine, request: Request) -> None:
    """Make this cluster a secondary."""
    service = engine.core.replication
    connection_settings = await _parse_connection_settings(request, "primary_api_addr")
    await activation.enable_secondary(
        service.context, service.client, request.get("token", ""), connection_settings, is_forced=request.get("force")
    )


async def update_primary(engine: SystemEngine, request: Request) -> None:
    """Follow the primary that issued an activation token."""
    service = engine.core.replication
    connection_settings = await _parse_connection_settings(request, "primary_api_addr")
    await activation.update_primary(
        service.context, service.client, request.get("token", ""), connection_settings, is_forced=request.get("force")
    )


async def promote_secondary(engine: SystemEngine, request: Request) -> Response:
    """Make this secondary the primary."""
    service = engine.core.replication
    report = await roles.promote(service.context, service.client, service.receiver, is_forced=request.get("force"))
    return Response(data=_format_report(report))


async def disable_secondary(engine: SystemEngine, _request: Request) -> None:
    """Disable replication on a secondary."""
    await roles.disable(engine.core.replication.context, "secondary")


async def read_config(engine: SystemEngine, _request: Request) -> Response:
    """Return the settings that apply while this site is a secondary."""
    state = engine.core.replication.store.state
    return Response(data={"serve_reads": state.serves_reads, "max_staleness": int(state.max_staleness_seconds)})


async def write_config(engine: SystemEngine, request: Request) -> None:
    """Update the settings. Omitted fields are unchanged."""
    store = engine.core.replication.store
    state = store.read_latest()
    staleness_seconds = request.get("max_staleness", state.max_staleness_seconds)
    if staleness_seconds < STALENESS_SECONDS_MIN:
        raise BadRequest(f"max_staleness must be at least {STALENESS_SECONDS_MIN:.0f} seconds")
    serves_reads = request.get("serve_reads", state.serves_reads)
    await store.write(replace(state, serves_reads=serves_reads, max_staleness_seconds=float(int(staleness_seconds))))


async def read_lost_writes(engine: SystemEngine, request: Request) -> Response:
    """Return the writes that were lost in the last promotion, except those on paths that the caller's policies deny."""
    data = _format_report(loss_report.read(engine.core.components.barrier))
    if (await engine.components.authorizers.load(request)).is_root:
        return Response(data=data)
    paths = (path for change in data["changes"] for path in list_named_paths(change["path"]))
    denied = await find_denied_paths(engine.components.descendants, request, paths)
    if not denied:
        return Response(data=data)
    changes = [
        change
        async for change in iter_time_sliced(data["changes"])
        if denied.isdisjoint(list_named_paths(change["path"]))
    ]
    warning = (
        f"{len(data['changes']) - len(changes)} change(s) are omitted, because the token's policies deny their paths"
    )
    return Response(data=data | {"changes": changes, "exact": False}, warnings=[warning])


async def delete_operation_token(engine: SystemEngine, request: Request) -> None:
    """Revoke the DR operation token of the request."""
    await engine.core.replication.gate.revoke_operation_token(request.token)


def _create_ceremony_handler(method: str, *, submits_key_share: bool = False) -> Handler:
    """Create a handler for the key ceremony in which operators submit key shares to generate a DR operation token."""

    async def handle(engine: SystemEngine, request: Request) -> Response | None:
        service, request.wrap_ttl = engine.core.replication, 0.0
        require_secondary(service.store.state)
        body = {**request.data, **request.fields} if method == "POST" else None
        is_authorized = await authorize_ceremony_request(engine, request, CeremonyFamily.GENERATE_OPERATION_TOKEN)
        ceremony_request = endpoints.CeremonyRequest(method, body, is_authorized)
        handler = (
            endpoints.handle_generate_token_update if submits_key_share else endpoints.handle_generate_token_attempt
        )
        response = await handler(service.operation_tokens, ceremony_request)
        return None if response is None else build_top_level_response(response)

    return handle


def _format_report(report: LossReport) -> dict[str, Any]:
    return {
        "exact": report.is_exact,
        "last_index": report.last_index,
        "last_time": format_rfc3339(report.last_time) if report.last_time else "",
        "changes": list(map(loss_report.format_change, report.changes)),
        "unrevoked_leases": [asdict(lease) for lease in report.unrevoked],
        "snapshot": report.snapshot,
        "snapshot_node": report.snapshot_node,
    }


def _parse_keep_log_bytes(request: Request) -> int | None:
    keep_log_bytes: int | None = request.get("keep_log_bytes")
    if keep_log_bytes is not None and keep_log_bytes < KEEP_LOG_BYTES_MIN:
        raise BadRequest(f"keep_log_bytes must be at least {KEEP_LOG_BYTES_MIN}")
    return keep_log_bytes


async def _parse_connection_settings(request: Request, address_field: str) -> PeerConnectionSettings:
    address = request.get(address_field, "")
    try:
        address = address and parse_base_url(address)
    except ValueError as error:
        raise BadRequest(
            f"{address_field} must be an http or https URL, such as https://dr.example.com:8200"
        ) from error
    return PeerConnectionSettings(
        address, await asyncio.to_thread(_load_ca_certificates, request.get("ca_file", ""), request.get("ca_path", ""))
    )


def _load_ca_certificates(file: str, directory: str) -> str:
    """Return the PEM certificates in a file and a directory, without any other content. Raises BadRequest."""
    if not file and not directory:
        return ""
    try:
        if file and not is_file(file):
            raise BadRequest("ca_file is not a file on the active node; specify its absolute path on the server")
        paths = [*([FilePath(file)] if file else []), *(sorted(FilePath(directory).iterdir()) if directory else [])]
        blocks: dict[str, None] = {}
        for path in filter(is_file, paths):
            with path.open("rb") as stream:
                blocks |= dict.fromkeys(_CERTIFICATE.findall(stream.read(16 * CA_BYTES_MAX).decode("latin-1")))
        pem = "\n".join(blocks)
        if not pem or len(pem) > CA_BYTES_MAX:
            raise BadRequest(
                "ca_file or ca_path on the active node must contain PEM certificates, at most 48 KiB in total"
            )
        create_tls_context(pem)
    except OSError as error:
        raise BadRequest(f"ca_file or ca_path cannot be read on the active node: {error.strerror}") from error
    except ValueError as error:
        raise BadRequest("ca_file or ca_path contains an invalid certificate") from error
    return pem


_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----", re.ASCII)

_CLUSTER_ADDRESS: Final[dict[str, Field]] = {"primary_cluster_addr": Ignored("sites communicate over the API port")}
_OPERATION_TOKEN: Final[dict[str, Field]] = {
    OPERATION_TOKEN_FIELD: Text(
        "DR operation token, or a token of the primary, as an alternative to the header.", secret=True
    )
}
_CA_FIELDS: Final[dict[str, Field]] = {
    "ca_file": Text("PEM file on the active node with the CAs of the other site's listeners."),
    "ca_path": Text("Directory of PEM-encoded CA files on the active node."),
}
_ACTIVATION_FIELDS: Final[dict[str, Field]] = {
    "token": Text("Activation token from the primary.", required=True, secret=True, max_length=TOKEN_CHARACTERS_MAX),
    "primary_api_addr": Text("Address of the primary, such as its load balancer; overrides its nodes' api_addr."),
    **_CA_FIELDS,
}
_ID: Final[dict[str, Field]] = {"id": Text("Name of the secondary.", required=True)}


_LOCAL_WITH_STALE_TOKENS: Final = OnSecondary.LOCAL | OnSecondary.STALE_TOKENS


def _declare_action(name: str, handler: Handler, help_text: str, fields: dict[str, Field] | None = None) -> Path:
    needs_sudo = name.startswith("primary/") or name.endswith("/enable")
    return Path(
        f"replication/dr/{name}",
        fields={**(fields or {}), **({} if needs_sudo else _OPERATION_TOKEN)},
        update=handler,
        sudo=needs_sudo,
        where=Where.ACTIVE,
        on_secondary=_LOCAL_WITH_STALE_TOKENS
        if name.startswith("primary/")
        else _LOCAL_WITH_STALE_TOKENS | OnSecondary.OPERATION_TOKEN,
        write_exposure=Exposure.UNKNOWN,
        help=help_text,
    )


PATHS: Final = (
    Path(
        "replication/status",
        read=read_combined_status,
        unauthenticated=True,
        where=Where.LOCAL,
        on_secondary=_LOCAL_WITH_STALE_TOKENS,
        help="Show the status of replication.",
    ),
    Path(
        "replication/dr/status",
        read=read_status,
        unauthenticated=True,
        where=Where.LOCAL,
        on_secondary=_LOCAL_WITH_STALE_TOKENS,
        help="Show the status of disaster recovery replication.",
    ),
    Path(
        "replication/dr/lost",
        read=read_lost_writes,
        on_secondary=_LOCAL_WITH_STALE_TOKENS | OnSecondary.OPERATION_TOKEN,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="List the writes that were lost in the last promotion.",
    ),
    _declare_action(
        "primary/enable",
        enable_primary,
        "Make this cluster a primary.",
        {
            "keep_log_bytes": Int("Bytes of the log to retain for lagging secondaries.", ignores_null=True),
            **_CLUSTER_ADDRESS,
        },
    ),
    _declare_action("primary/disable", disable_primary, "Disable replication on this primary."),
    _declare_action("primary/demote", demote_primary, "Stop accepting writes, so that a secondary can take over."),
    _declare_action(
        "primary/secondary-token",
        issue_secondary_token,
        "Issue the activation token of a secondary.",
        {
            **_ID,
            "ttl": Duration("TTL of the activation token.", default=TOKEN_TTL_SECONDS_DEFAULT, ignores_null=True),
            "secondary_api_addr": Text("Address of the secondary; overrides its nodes' api_addr."),
            "secondary_public_key": Unsupported("the activation token is not encrypted"),
            **_CA_FIELDS,
        },
    ),
    _declare_action("primary/revoke-secondary", revoke_secondary, "Revoke a secondary.", _ID),
    _declare_action(
        "secondary/enable",
        enable_secondary,
        "Make this cluster a secondary, and replace all its data.",
        {
            **_ACTIVATION_FIELDS,
            "force": Bool("Discard the mounts, policies and entities of this cluster.", default=False),
        },
    ),
    _declare_action(
        "secondary/update-primary",
        update_primary,
        "Replicate from a different primary.",
        {
            **_ACTIVATION_FIELDS,
            "force": Bool("Allow a primary from before the latest promotion that this site knows of.", default=False),
        },
    ),
    _declare_action(
        "secondary/promote",
        promote_secondary,
        "Make this secondary the primary.",
        {"force": Bool("Promote even if writes may be lost.", default=False), **_CLUSTER_ADDRESS},
    ),
    _declare_action("secondary/disable", disable_secondary, "Disable replication, and keep the data."),
    _declare_action("secondary/operation-token/delete", delete_operation_token, "Revoke the DR operation token."),
    Path(
        "replication/dr/secondary/config",
        fields={
            "serve_reads": Bool("Serve reads while this site is a secondary.", ignores_null=True),
            "max_staleness": Duration("Maximum replication lag; reads are rejected above it.", ignores_null=True),
            **_OPERATION_TOKEN,
        },
        read=read_config,
        update=write_config,
        on_secondary=_LOCAL_WITH_STALE_TOKENS | OnSecondary.OPERATION_TOKEN,
        # Writes omit STALE_TOKENS, because a lagging secondary may not know that a token was revoked. That token
        # could otherwise raise `max_staleness`, and so be accepted on other paths again.
        on_secondary_write=OnSecondary.LOCAL | OnSecondary.OPERATION_TOKEN,
        reaches=Reach.OWN_OBJECTS,
        help="Configure reads on this secondary.",
    ),
    Path(
        "replication/dr/secondary/generate-operation-token/attempt",
        fields=GENERATE_ROOT_FIELDS,
        read=_create_ceremony_handler("GET"),
        update=_create_ceremony_handler("POST"),
        delete=_create_ceremony_handler("DELETE"),
        unauthenticated=True,
        accepts_any_fields=True,
        unaudited_fields=SECRET_FIELDS,
        where=Where.ACTIVE,
        on_secondary=_LOCAL_WITH_STALE_TOKENS | OnSecondary.OPERATION_TOKEN,
        help="Start, show or cancel the generation of a DR operation token.",
    ),
    Path(
        "replication/dr/secondary/generate-operation-token/update",
        fields=SHARE_FIELDS,
        update=_create_ceremony_handler("POST", submits_key_share=True),
        unauthenticated=True,
        accepts_any_fields=True,
        unaudited_fields=SECRET_FIELDS,
        where=Where.ACTIVE,
        on_secondary=_LOCAL_WITH_STALE_TOKENS | OnSecondary.OPERATION_TOKEN,
        help="Submit a key share of this site for a DR operation token.",
    ),
)
