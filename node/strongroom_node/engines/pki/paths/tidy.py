"""Tidy: deletion of expired certificates, revocations, issuers and ACME accounts.

Certificates are scanned in order of expiry, so unexpired ones are never read. One record tracks the progress: any node
can report it, and after a failover the new active node resumes from it.
"""

import asyncio
import math
from contextlib import suppress
from typing import Any, Final

import msgspec

from strongroom_node.engines.pki import responses
from strongroom_node.engines.pki.acme.records import ACCOUNTS_PER_TRANSACTION_MAX, delete_expired_accounts
from strongroom_node.engines.pki.chains import SignatureChecks
from strongroom_node.engines.pki.crl_publisher import REVOKED_PREFIX
from strongroom_node.engines.pki.engine import ISSUER_DIRECTORY, PKIEngine, load_directory, load_issuer
from strongroom_node.engines.pki.ignored_settings import list_ignored_setting_warnings
from strongroom_node.engines.pki.inventory import EXPIRY_INDEX, delete_certificate
from strongroom_node.engines.pki.issuer_store import precompute_chain_signatures, update_chains
from strongroom_node.engines.pki.paths.issuers import remove_issuer
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Field, Ignored, Int, Text
from strongroom_node.sdk.parsing.durations import DurationInvalid, format_duration, parse_duration
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

CERTIFICATES_PER_TRANSACTION_MAX: Final = 100
"""A page of this size takes 10 ms to tidy, during which other requests cannot run."""
REQUEST_BUDGET_SECONDS: Final = 1.0
"""Time budget of a `tidy` request. The periodic task then continues once a minute, for `PERIODIC_BUDGET_SECONDS`."""
PERIODIC_BUDGET_SECONDS: Final = 20.0

_DAY_SECONDS: Final = 24 * 3600
TARGETS: Final = (
    "tidy_cert_store",
    "tidy_revoked_certs",
    "tidy_invalid_certs",
    "tidy_revoked_cert_issuer_associations",
    "tidy_expired_issuers",
    "tidy_move_legacy_ca_bundle",
    "tidy_acme",
    "tidy_revocation_queue",
    "tidy_cross_cluster_revoked_certs",
)


class TidyOptions(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What to tidy, and how many seconds after expiry. A `revoked_safety_buffer` of 0 means `safety_buffer`."""

    acme_account_safety_buffer: int = 30 * _DAY_SECONDS
    issuer_safety_buffer: int = 365 * _DAY_SECONDS
    maintain_stored_certificate_counts: bool = False
    page_size: int = 1000
    pause_duration: str = "0s"
    publish_stored_certificate_count_metrics: bool = False
    revoked_safety_buffer: int = 0
    safety_buffer: int = 3 * _DAY_SECONDS
    tidy_acme: bool = False
    tidy_cert_store: bool = False
    tidy_expired_issuers: bool = False
    tidy_invalid_certs: bool = False
    tidy_move_legacy_ca_bundle: bool = False
    tidy_revoked_cert_issuer_associations: bool = False
    tidy_revoked_certs: bool = False
    tidy_revocation_queue: bool = False
    tidy_cross_cluster_revoked_certs: bool = False
    revocation_queue_safety_buffer: int = 2 * _DAY_SECONDS

    @property
    def has_target(self) -> bool:
        """Return whether any tidy operation is enabled."""
        return any(getattr(self, name) for name in TARGETS)


class AutoTidyConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The auto-tidy configuration."""

    enabled: bool = False
    interval_duration: int = _DAY_SECONDS // 2
    options: TidyOptions = TidyOptions()
    min_startup_backoff_duration: int = 300
    max_startup_backoff_duration: int = 900


class TidyStatus(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The progress and counts of the latest tidy operation. `last_key` is the last index key that was scanned."""

    state: str = "Inactive"
    options: TidyOptions = TidyOptions()
    start_time: int = msgspec.field(name="started", default=0)
    finish_time: int = msgspec.field(name="finished", default=0)
    last_key: str = msgspec.field(name="at", default="")
    deleted_certificate_count: int = msgspec.field(name="certificates", default=0)
    deleted_revocation_count: int = msgspec.field(name="revocations", default=0)
    last_account_id: str = msgspec.field(name="account", default="")
    """The last ACME account that was scanned. Accounts are scanned after the certificates."""
    scanned_account_count: int = msgspec.field(name="accounts", default=0)
    deleted_account_count: int = msgspec.field(name="accounts_removed", default=0)


STATUS: Final = Records("tidy", TidyStatus)
AUTO_TIDY: Final = Records("config/auto-tidy", AutoTidyConfig)
_RUNNING: Final = "Running"


def load_tidy_status(engine: PKIEngine) -> TidyStatus:
    """Return the status of the latest tidy operation."""
    return STATUS.get(engine.view) or TidyStatus()


def load_auto_tidy_config(engine: PKIEngine) -> AutoTidyConfig:
    """Return the auto-tidy configuration."""
    return AUTO_TIDY.get(engine.view) or AutoTidyConfig()


# --- tidying


async def start_tidy(engine: PKIEngine, options: TidyOptions) -> None:
    """Start a tidy operation, unless one is running."""
    with engine.view.transaction() as tx:
        before = STATUS.get(tx)
        if before is None or before.state != _RUNNING:
            STATUS.put(tx, "", before, TidyStatus(state=_RUNNING, options=options, start_time=engine.now()))
    await tx.commit()


async def continue_tidy(engine: PKIEngine, budget_seconds: float) -> None:
    """Continue the running tidy operation for up to `budget_seconds`, or until it finishes."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + budget_seconds
    while load_tidy_status(engine).state == _RUNNING and clock() < deadline:
        expired = _find_expired_issuers(engine.view, load_tidy_status(engine).options, engine.now())
        signature_checks = await precompute_chain_signatures(engine, {}, expired) if expired else {}
        with engine.view.transaction() as tx:
            before = STATUS.get(tx)
            if before is None or before.state != _RUNNING:
                return
            STATUS.put(
                tx,
                "",
                before,
                _tidy_page(tx, before, engine.now(), engine.get_validity_limits().ttl_max, signature_checks),
            )
        await tx.commit()


def _tidy_page(
    tx: Transaction, status: TidyStatus, now: int, max_ttl: int, signature_checks: SignatureChecks
) -> TidyStatus:
    """Tidy one page of expired records and return the new status. `max_ttl` is the maximum certificate TTL."""
    options = status.options
    buffers = [options.safety_buffer] if options.tidy_cert_store else []
    buffers += [options.revoked_safety_buffer or options.safety_buffer] if options.tidy_revoked_certs else []
    cutoff_key = f"{now - min(buffers):010x}" if buffers else ""
    keys = [
        key
        for key in tx.walk(EXPIRY_INDEX.rstrip("/"), status.last_key, CERTIFICATES_PER_TRANSACTION_MAX)
        if key < cutoff_key
    ]
    deleted_certificates = deleted_revocations = 0
    for key in keys:
        expiry_hex, _, serial = key.partition("/")
        not_after, is_revoked = int(expiry_hex, 16), tx.get(REVOKED_PREFIX + serial) is not None
        if _may_delete_certificate(options, not_after, now, is_revoked=is_revoked):
            delete_certificate(tx, not_after, serial)
            if is_revoked:
                tx.delete(REVOKED_PREFIX + serial)
            deleted_revocations += is_revoked
            deleted_certificates += not is_revoked
    status = msgspec.structs.replace(
        status,
        last_key=keys[-1] if keys else status.last_key,
        deleted_certificate_count=status.deleted_certificate_count + deleted_certificates,
        deleted_revocation_count=status.deleted_revocation_count + deleted_revocations,
    )
    if len(keys) == CERTIFICATES_PER_TRANSACTION_MAX:
        return status
    if options.tidy_acme:
        account_ids, removed = delete_expired_accounts(
            tx, status.last_account_id, now, options.acme_account_safety_buffer, max_ttl
        )
        status = msgspec.structs.replace(
            status,
            last_account_id=account_ids[-1] if account_ids else status.last_account_id,
            scanned_account_count=status.scanned_account_count + len(account_ids),
            deleted_account_count=status.deleted_account_count + removed,
        )
        if len(account_ids) == ACCOUNTS_PER_TRANSACTION_MAX:
            return status
    if expired := _find_expired_issuers(tx, options, now):
        for issuer_id in expired:
            remove_issuer(tx, issuer_id)
        update_chains(tx, signature_checks)
    return msgspec.structs.replace(status, state="Finished", finish_time=now)


def _may_delete_certificate(options: TidyOptions, not_after: int, now: int, *, is_revoked: bool) -> bool:
    """Return whether to delete a certificate. A revoked one is deleted only together with its revocation."""
    if not is_revoked:
        return options.tidy_cert_store and not_after < now - options.safety_buffer
    return options.tidy_revoked_certs and not_after < now - (options.revoked_safety_buffer or options.safety_buffer)


def _find_expired_issuers(store: StorageView | Transaction, options: TidyOptions, now: int) -> list[str]:
    """Return the ids of the issuers that tidy removes. The default issuer is never among them."""
    if not options.tidy_expired_issuers:
        return []
    issuer_index = load_directory(store, ISSUER_DIRECTORY)
    cutoff = now - options.issuer_safety_buffer
    return [
        issuer_id
        for issuer_id in issuer_index.names
        if issuer_id != issuer_index.default and load_issuer(store, issuer_id).not_after < cutoff
    ]


async def run_periodic_tidy(engine: PKIEngine) -> float:
    """Start auto-tidy if it is due, and continue a running operation. Return the time of the next run."""
    status, config = load_tidy_status(engine), load_auto_tidy_config(engine)
    is_due = abs(engine.now() - status.finish_time) >= config.interval_duration  # a wrong clock may have dated it
    if config.enabled and status.state != _RUNNING and is_due:
        await start_tidy(engine, config.options)
    await continue_tidy(engine, PERIODIC_BUDGET_SECONDS)
    status = load_tidy_status(engine)
    if status.state == _RUNNING:
        return engine.now()
    return status.finish_time + config.interval_duration if config.enabled else math.inf


# --- request handlers


async def handle_tidy(engine: PKIEngine, request: Request) -> Response | None:
    """Start a tidy operation. The response is sent after about a second; the rest runs in the background."""
    options = _update_options(TidyOptions(), request)
    if not options.has_target:
        return Response(warnings=[f"No targets to tidy; specify one of {', '.join(TARGETS)}."], status=202)
    if load_tidy_status(engine).state == _RUNNING:
        return Response(warnings=["Tidy operation already in progress."], status=202)
    engine.system._require_undisputed_time()  # noqa: SLF001 -- not part of the plugin API
    await start_tidy(engine, options)
    await continue_tidy(engine, REQUEST_BUDGET_SECONDS)
    started = "Tidy operation successfully started; see tidy-status for its progress."
    return Response(warnings=[started, *list_ignored_setting_warnings(request, options, _IGNORED_SETTINGS)], status=202)


def _update_options(before: TidyOptions, request: Request) -> TidyOptions:
    changes = _read_duration_fields(request, TidyOptions)
    if request.get("tidy_revocation_list", False):
        changes["tidy_revoked_certs"] = True
    if request.has("pause_duration"):
        with suppress(DurationInvalid):  # earlier releases stored any text
            changes["pause_duration"] = format_duration(parse_duration(request.fields["pause_duration"] or "0s"))
    options = apply_request_fields(before, request, **changes)
    if options.page_size < 1:
        raise BadRequest("page_size must be at least 1")
    return options


def _read_duration_fields(request: Request, record: type[msgspec.Struct]) -> dict[str, Any]:
    """Return the request's duration fields that belong to the record type, in whole seconds."""
    names = (name for name in record.__struct_fields__ if isinstance(_AUTO_TIDY_FIELDS.get(name), Duration))
    return {name: int(request.fields[name]) for name in names if request.has(name)}


async def cancel(engine: PKIEngine, _request: Request) -> Response | None:
    """Cancel the running tidy operation. Deleted records are not restored."""
    if load_tidy_status(engine).state != _RUNNING:
        return Response(warnings=["Tidy operation cannot be cancelled as none is currently running."])
    with engine.view.transaction() as tx:
        before = STATUS.get(tx)
        if before is not None:
            STATUS.put(tx, "", before, msgspec.structs.replace(before, state="Cancelled", finish_time=engine.now()))
    await tx.commit()
    return Response(data=_describe_status(engine))


async def read_status(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the progress of the latest tidy operation."""
    return Response(data=_describe_status(engine))


def _describe_status(engine: PKIEngine) -> dict[str, Any]:
    """Describe the tidy status. Options and counts are null until the first operation."""
    status = load_tidy_status(engine)
    data = {
        **_describe_options(status.options),
        "acme_account_deleted_count": status.deleted_account_count,
        "acme_account_revoked_count": 0,
        "acme_orders_deleted_count": 0,
        "cert_store_deleted_count": status.deleted_certificate_count,
        "cert_metadata_deleted_count": 0,
        "cmpv2_nonce_deleted_count": 0,
        "cross_revoked_cert_deleted_count": 0,
        "missing_issuer_cert_count": 0,
        "revocation_queue_deleted_count": 0,
        "revoked_cert_deleted_count": status.deleted_revocation_count,
        "time_finished": format_timestamp(status.finish_time) if status.finish_time else None,
        "time_started": format_timestamp(status.start_time),
        "total_acme_account_count": status.scanned_account_count,
    }
    if status.state == "Inactive":
        data = dict.fromkeys(data)
    elif status.finish_time:
        data["last_auto_tidy_finished"] = data["time_finished"]
    null_fields = dict.fromkeys(("current_cert_store_count", "current_revoked_cert_count", "error", "message"))
    return {**data, **null_fields, "state": status.state, "internal_backend_uuid": engine.mount.uuid}


def _describe_options(options: TidyOptions) -> dict[str, Any]:
    data = msgspec.structs.asdict(options) | dict.fromkeys(_ENTERPRISE_TARGETS, False)
    return {**data, "revoked_safety_buffer": options.revoked_safety_buffer or options.safety_buffer}


def _describe_auto_tidy(config: AutoTidyConfig) -> dict[str, Any]:
    return {
        **_describe_options(config.options),
        "enabled": config.enabled,
        "interval_duration": config.interval_duration,
        "min_startup_backoff_duration": config.min_startup_backoff_duration,
        "max_startup_backoff_duration": config.max_startup_backoff_duration,
    }


async def read_auto_tidy(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the auto-tidy configuration."""
    return Response(data=_describe_auto_tidy(load_auto_tidy_config(engine)))


async def write_auto_tidy(engine: PKIEngine, request: Request) -> Response | None:
    """Update the auto-tidy settings that the request provides."""
    stored = await AUTO_TIDY.update_from_request(engine, request, _update_auto_tidy)
    warnings = [
        text
        for part in (stored, stored.options)
        for text in list_ignored_setting_warnings(request, part, _IGNORED_SETTINGS)
    ]
    return Response(data=_describe_auto_tidy(stored), warnings=warnings)


def _update_auto_tidy(before: AutoTidyConfig | None, request: Request) -> AutoTidyConfig:
    before = before or AutoTidyConfig()
    config = apply_request_fields(
        before,
        request,
        options=_update_options(before.options, request),
        **_read_duration_fields(request, AutoTidyConfig),
    )
    if config.enabled and not config.options.has_target:
        raise BadRequest(
            "Auto-tidy enabled but no tidy operations were requested. Enable at least one tidy operation to be run "
            f"({' / '.join(TARGETS)})."
        )
    return msgspec.structs.replace(config, interval_duration=config.interval_duration or _FALLBACK_INTERVAL_SECONDS)


_FALLBACK_INTERVAL_SECONDS: Final = 60
"""The interval that is used if `interval_duration` is 0. Vault tidies once a minute in that case."""
_NO_DELAY_REASON: Final = "tidy runs in small batches and yields to other requests, so it needs no delay"
_NO_REPLICATION_REASON: Final = "performance replication is not supported"
_NO_COUNTS_REASON: Final = "stored certificates are not counted; list `certs` or read `inventory`"
_IGNORED_SETTINGS: Final = {
    "pause_duration": _NO_DELAY_REASON,
    "min_startup_backoff_duration": _NO_DELAY_REASON,
    "max_startup_backoff_duration": _NO_DELAY_REASON,
    "tidy_revocation_queue": _NO_REPLICATION_REASON,
    "tidy_cross_cluster_revoked_certs": _NO_REPLICATION_REASON,
    "revocation_queue_safety_buffer": _NO_REPLICATION_REASON,
    "maintain_stored_certificate_counts": _NO_COUNTS_REASON,
    "publish_stored_certificate_count_metrics": _NO_COUNTS_REASON,
}
_ENTERPRISE_TARGETS: Final[dict[str, Field]] = {
    "tidy_cert_metadata": Ignored("No certificate metadata is stored."),
    "tidy_cmpv2_nonce_store": Ignored("CMPv2 is not supported; use ACME."),
}
_OPTION_FIELDS: Final[dict[str, Field]] = {
    **_ENTERPRISE_TARGETS,
    "tidy_cert_store": Bool("Delete expired certificates."),
    "tidy_revoked_certs": Bool("Delete revoked certificates that have expired."),
    "tidy_expired_issuers": Bool("Delete expired issuers, except the default one."),
    "tidy_invalid_certs": Bool("Accepted for compatibility: nothing invalid is stored."),
    "tidy_revoked_cert_issuer_associations": Bool(
        "Accepted for compatibility: revocations always record their issuer."
    ),
    "tidy_move_legacy_ca_bundle": Bool("Accepted for compatibility: there is no legacy CA bundle."),
    "tidy_acme": Bool("Delete ACME accounts whose certificates have expired. Orders are deleted automatically."),
    "safety_buffer": Duration("How long after its expiry a certificate is deleted."),
    "revoked_safety_buffer": Duration(
        "How long after its expiry a revoked certificate is deleted. Default: safety_buffer.",
        alias_of=("safety_buffer",),
    ),
    "issuer_safety_buffer": Duration("How long after its expiry an issuer is deleted."),
    "acme_account_safety_buffer": Duration("How long after its last certificate expires an ACME account is deleted."),
    "page_size": Int("Accepted for compatibility: the page size is fixed."),
    "pause_duration": Text("Accepted for compatibility: tidy always yields to other requests."),
    "tidy_revocation_list": Bool("Former name of tidy_revoked_certs.", deprecated=True),
    "tidy_revocation_queue": Bool(f"Has no effect: {_NO_REPLICATION_REASON}."),
    "tidy_cross_cluster_revoked_certs": Bool(f"Has no effect: {_NO_REPLICATION_REASON}."),
    "revocation_queue_safety_buffer": Duration(f"Has no effect: {_NO_REPLICATION_REASON}."),
}
_AUTO_TIDY_FIELDS: Final[dict[str, Field]] = {
    **_OPTION_FIELDS,
    "enabled": Bool("Whether auto-tidy is enabled."),
    "interval_duration": Duration("Interval between auto-tidy runs."),
    "min_startup_backoff_duration": Duration(f"Has no effect: {_NO_DELAY_REASON}."),
    "max_startup_backoff_duration": Duration(f"Has no effect: {_NO_DELAY_REASON}."),
    "maintain_stored_certificate_counts": Bool("Accepted for compatibility."),
    "publish_stored_certificate_count_metrics": Bool("Accepted for compatibility."),
}

PATHS = (
    Path(
        "tidy",
        fields=_OPTION_FIELDS,
        update=handle_tidy,
        help="Delete expired certificates, issuers and ACME accounts.",
        title="Tidy the mount",
        form_sections={"What to delete": "tidy_*", "Safety buffers": "*safety_buffer"},
    ),
    Path(
        "tidy-status",
        read=read_status,
        response_fields=responses.TIDY_STATUS,
        help="Read the status of the latest tidy operation.",
    ),
    Path(
        "tidy-cancel",
        update=cancel,
        response_fields=responses.TIDY_STATUS,
        help="Cancel the running tidy operation.",
        title="Cancel tidy",
        button="Cancel tidy",
    ),
    Path(
        "config/auto-tidy",
        fields=_AUTO_TIDY_FIELDS,
        read=read_auto_tidy,
        update=write_auto_tidy,
        help="Configure auto-tidy.",
        title="Auto-tidy",
        form_sections={"What to delete": "tidy_*", "Safety buffers": "*safety_buffer"},
    ),
)
