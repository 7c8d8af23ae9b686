"""CRL building, scheduling and storage.

Each CA has one CRL. Issuers with the same subject and key count as one CA.

A CRL's encoded entries are stored in append-only chunks called parts, grouped by the week in which their certificates
expire. The manifest, stored under the key `head`, holds the rest of the CRL and the number of bytes that the CRL
includes from each part. The old CRL therefore stays intact until the new manifest is written, and a rebuild writes few
records.

A pending entry is a revocation that no complete CRL includes yet.
"""

import asyncio
import math
from collections.abc import Awaitable, Iterable
from itertools import islice
from typing import Final, NamedTuple

import msgspec
import structlog

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.batch import Steps
from strongroom_node.engines.pki.engine import (
    CRL_SIGNING,
    ISSUER_DIRECTORY,
    LoadedIssuer,
    PKIEngine,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.records import CRLManifest, DeltaCRL
from strongroom_node.engines.pki.x509.algorithms import ALGORITHMS, RSASignatureOptions
from strongroom_node.engines.pki.x509.crl_builder import (
    IncrementalSigner,
    build_crl,
    build_crl_skeleton,
    encode_crl_envelope,
    encode_tbs_prefix,
)
from strongroom_node.engines.pki.x509.signer import CASigner
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable
from strongroom_node.sdk.parsing.durations import parse_duration
from strongroom_storage.transaction import Transaction

CRL_PREFIX: Final = "list/"
REVOKED_PREFIX: Final = "revoked/"
WEEK_SECONDS: Final = 7 * 24 * 3600

_FUTURE_SECONDS_MAX: Final = 60.0
"""A CRL that is dated further ahead was built with a wrong clock. The nodes' times differ by less."""
PART_BYTES_MAX: Final = 64 << 10
"""Size at which a part stops growing, because each append rewrites the whole part."""

PENDING_ENTRIES_MAX: Final = 2_000
"""Maximum pending entries per rebuild: 30 ms of work in one transaction. More entries take several rebuilds."""
WEEKS_PER_REBUILD_MAX: Final = 64
"""Maximum expiry weeks per rebuild. Each may rewrite a part, and a transaction is limited to 8 MiB."""
DELTA_ENTRIES_MAX: Final = 15_000
"""Number of entries at which the complete CRL is rebuilt instead of the delta CRL, which would save nothing."""

_PARTS_PER_YIELD: Final = 8
"""The number of parts that are read before yielding to other requests. Reading them takes 0.5 ms."""
_CONFLICTS_MAX: Final = 10
NO_CRL_SIGNER_ERROR: Final = (
    "Issuer equivalency set with associated keys lacked an issuer with CRL Signing KeyUsage; refusing to rebuild CRL "
    "for this group of issuers"
)

_log = structlog.get_logger("pki")


class RevocationSigner(NamedTuple):
    """The signer of a CA's CRLs or OCSP responses, and its signature options."""

    signer: CASigner
    signature_options: RSASignatureOptions


def load_crl_manifest(engine: PKIEngine, ca_id: str) -> CRLManifest | None:
    """Return the manifest of a CA's complete CRL: everything except its entries."""
    return engine.view.get_cached(f"{CRL_PREFIX}{ca_id}/head", records.decode_crl_manifest)


def load_delta_crl(engine: PKIEngine, ca_id: str) -> DeltaCRL | None:
    """Return a CA's stored delta CRL, if any."""
    return engine.view.get_cached(f"{CRL_PREFIX}{ca_id}/delta", records.decode_delta_crl)


async def get_or_sign_delta_crl(engine: PKIEngine, ca_id: str) -> DeltaCRL | None:
    """Return a CA's delta CRL, or None if the CA has no CRL.

    Like Vault, we serve a signed, empty one while delta CRLs are disabled; `vault pki health-check` fails without it.
    The empty delta CRL is signed on first use and cached, so that a revocation needs no second signature. With an
    external key it is stored with the complete CRL instead, so that it can be served while the HSM is unreachable.
    """
    if not ca_id:
        return None
    delta, manifest = load_delta_crl(engine, ca_id), load_crl_manifest(engine, ca_id)
    if delta is not None or manifest is None:
        return delta
    cached = engine.empty_delta_crls.get(ca_id)
    if cached is None or cached[0] != manifest:
        revocation_signer = find_revocation_signer(engine, ca_id)
        if revocation_signer is None:
            return None
        cached = engine.empty_delta_crls[ca_id] = manifest, await _sign_empty_delta(engine, revocation_signer, manifest)
    return cached[1]


def build_pending_key(ca_id: str, not_after: int, serial: str) -> str:
    """Return the storage key of a pending entry, which no complete CRL includes yet."""
    return f"{CRL_PREFIX}{ca_id}/new/{max(0, not_after) // WEEK_SECONDS:08x}/{serial}"


def put_pending_entry(tx: Transaction, ca_id: str, not_after: int, serial: str, encoded: bytes) -> None:
    """Store a pending entry for the next CRL."""
    tx.put(build_pending_key(ca_id, not_after, serial), encoded)


def iter_crl_chunks(engine: PKIEngine, ca_id: str, manifest: CRLManifest) -> Iterable[bytes]:
    """Yield the bytes of a CRL, part by part."""
    yield manifest.header
    if not manifest.is_disabled:
        for key, size in manifest.parts:
            yield _read_part(engine, ca_id, key)[:size]
    yield manifest.trailer


def _read_part(engine: PKIEngine, ca_id: str, key: str) -> bytes:
    return engine.view.get(f"{CRL_PREFIX}{ca_id}/part/{key}") or b""


def get_revocation_signer(engine: PKIEngine, issuer_id: str, usage: str) -> RevocationSigner:
    """Return an issuer's signer for CRLs or OCSP responses. Raise BadRequest if it lacks the usage or its key."""
    issuer = engine.get_issuer(issuer_id)
    algorithm = issuer.stored.revocation_signature_algorithm
    return RevocationSigner(
        engine.get_signer(issuer_id, issuer, usage), ALGORITHMS.get(algorithm, RSASignatureOptions())
    )


def find_revocation_signer(engine: PKIEngine, ca_id: str, usage: str = CRL_SIGNING) -> RevocationSigner | None:
    """Find a signer for `usage` among a CA's issuers, preferring the default issuer."""
    directory = engine.get_issuer_directory()
    for issuer_id in sorted(directory.names, key=lambda issuer_id: issuer_id != directory.default):
        issuer = engine.get_issuer(issuer_id)
        if issuer.ca_id == ca_id and issuer.stored.key and usage in issuer.stored.usage:
            return get_revocation_signer(engine, issuer_id, usage)
    return None


def map_cas_to_issuers(engine: PKIEngine) -> dict[str, LoadedIssuer]:
    """Map each CA whose key is in the mount to one of its issuers."""
    issuers = (engine.get_issuer(issuer_id) for issuer_id in engine.get_issuer_directory().names)
    return {issuer.ca_id: issuer for issuer in issuers if issuer.stored.key}


# --- building CRLs


async def publish_missing_crls(engine: PKIEngine, *key_ids: str) -> list[str]:
    """Build the first CRL of each CA that has one of these keys and no CRL yet. Return warnings."""
    warnings: list[str] = []
    for ca_id, issuer in map_cas_to_issuers(engine).items():
        is_missing = issuer.stored.key in key_ids and load_crl_manifest(engine, ca_id) is None
        if is_missing and find_revocation_signer(engine, ca_id) is not None:
            error = await catch_external_key_error(engine, ca_id, publish_crl(engine, ca_id))
            warnings += (
                [f"The CA's first CRL will be built as soon as its signing key is available: {error}"] if error else []
            )
    return warnings


async def catch_external_key_error(engine: PKIEngine, ca_id: str, rebuild: Awaitable[None]) -> RequestError | None:
    """Await a rebuild of a CA's CRL. If it fails and the CA's key is external, return the error instead of raising.

    The change that needed the CRL is already stored, and `refresh_crls` retries every minute.
    """
    try:
        await rebuild
    except RequestError as error:
        revocation_signer = find_revocation_signer(engine, ca_id)
        if revocation_signer is None or not revocation_signer.signer.is_external:
            raise
        return error
    return None


async def publish_if_pending(engine: PKIEngine, ca_id: str, key: str) -> None:
    """Rebuild the CRL if the entry at `key` is still pending. Concurrent callers share one rebuild."""
    async with engine.crl_publish_locks[ca_id]:
        is_pending = engine.view.get_modify_index(key) != 0
        if is_pending:
            await publish_crl(engine, ca_id)


async def publish_crl(engine: PKIEngine, ca_id: str) -> None:
    """Rebuild a CA's complete CRL and reset its delta CRL. Raise BadRequest if no issuer may sign it."""
    revocation_signer = find_revocation_signer(engine, ca_id)
    if revocation_signer is None:
        raise BadRequest(f"{NO_CRL_SIGNER_ERROR}: {ca_id}")
    conflicts = 0
    while not (is_complete := await _try_rebuild_crl(engine, ca_id, revocation_signer)):
        conflicts += is_complete is None
        if conflicts == _CONFLICTS_MAX:
            raise Unavailable("the CRL rebuild repeatedly conflicted with concurrent rebuilds; try again later")


async def _try_rebuild_crl(engine: PKIEngine, ca_id: str, revocation_signer: RevocationSigner) -> bool | None:
    """Attempt one rebuild. Return whether it included all pending entries, or None if a concurrent rebuild won."""
    prefix, config, now = f"{CRL_PREFIX}{ca_id}/", engine.get_crl_config(), engine.now()
    previous_manifest = load_crl_manifest(engine, ca_id)
    pending_entry_keys = [] if config.disable else engine.view.walk(prefix + "new", limit=PENDING_ENTRIES_MAX)
    selected_entry_keys = _select_entries_of_earliest_weeks(pending_entry_keys)
    changed_parts, sizes = _append_entries(engine, ca_id, previous_manifest, selected_entry_keys)
    expired_weeks = set() if engine.is_time_disputed else _find_expired_weeks(previous_manifest, now)
    expired_weeks -= {name.partition("/")[0] for name in selected_entry_keys}
    parts = tuple((key, size) for key, size in sorted(sizes.items()) if key.partition("/")[0] not in expired_weeks)
    number = _compute_next_crl_number(engine, ca_id, previous_manifest)
    next_update = now + int(parse_duration(config.expiry))
    skeleton = build_crl_skeleton(*revocation_signer, number, (now, next_update))
    entries_length = 0 if config.disable else sum(size for _, size in parts)
    incremental_signer = IncrementalSigner(*revocation_signer)
    incremental_signer.update(encode_tbs_prefix(skeleton, entries_length))
    for index, (key, size) in enumerate(() if config.disable else parts):
        incremental_signer.update((changed_parts.get(key) or _read_part(engine, ca_id, key))[:size])
        if index % _PARTS_PER_YIELD == _PARTS_PER_YIELD - 1:
            await asyncio.sleep(0)
    incremental_signer.update(skeleton.after_entries)
    signature = await engine.run_steps(revocation_signer.signer.key, incremental_signer.sign())
    header, trailer = encode_crl_envelope(skeleton, entries_length, signature)
    manifest = CRLManifest(
        number=number,
        this_update=now,
        next_update=next_update,
        header=header,
        trailer=trailer,
        parts=parts,
        is_disabled=config.disable,
    )
    needs_delta = config.enable_delta or revocation_signer.signer.is_external
    delta = await _sign_empty_delta(engine, revocation_signer, manifest) if needs_delta else None
    with engine.view.transaction() as tx:
        if _is_superseded(tx, ca_id, previous_manifest, number):
            return None
        _require_crl_issuer(tx, revocation_signer, ca_id)
        for key, content in changed_parts.items():
            tx.put(f"{prefix}part/{key}", content)
        for key in selected_entry_keys:
            tx.delete(f"{prefix}new/{key}")
        for key in sizes.keys() - dict(parts).keys():
            tx.delete(f"{prefix}part/{key}")
        tx.put(prefix + "head", records.encode(manifest))
        if delta is not None:
            tx.put(prefix + "delta", records.encode(delta))
        else:
            tx.delete(prefix + "delta")
    await tx.commit()
    return len(selected_entry_keys) == len(pending_entry_keys) < PENDING_ENTRIES_MAX


def _is_superseded(tx: Transaction, ca_id: str, manifest: CRLManifest | None, number: int) -> bool:
    """Return whether a concurrent rebuild has replaced `manifest`, or has used `number` for a delta CRL."""
    delta = tx.get_cached(f"{CRL_PREFIX}{ca_id}/delta", records.decode_delta_crl)
    is_number_used = delta is not None and delta.number >= number
    return is_number_used or tx.get_cached(f"{CRL_PREFIX}{ca_id}/head", records.decode_crl_manifest) != manifest


def _require_crl_issuer(tx: Transaction, revocation_signer: RevocationSigner, ca_id: str) -> None:
    """Raise BadRequest if the CA's issuers were deleted, or lost the crl-signing usage, while an HSM signed its CRL."""
    if not revocation_signer.signer.is_external:
        return
    issuers = (load_issuer(tx, issuer_id) for issuer_id in load_directory(tx, ISSUER_DIRECTORY).names)
    if not any(issuer.ca_id == ca_id and CRL_SIGNING in issuer.stored.usage for issuer in issuers):
        raise BadRequest(f"{NO_CRL_SIGNER_ERROR}: {ca_id}")


def _select_entries_of_earliest_weeks(names: list[str]) -> list[str]:
    """Select the pending entries of the first `WEEKS_PER_REBUILD_MAX` weeks. `names` is sorted by week."""
    weeks = list(dict.fromkeys(name.partition("/")[0] for name in names))
    return (
        names
        if len(weeks) <= WEEKS_PER_REBUILD_MAX
        else [name for name in names if name < weeks[WEEKS_PER_REBUILD_MAX]]
    )


def _compute_next_crl_number(engine: PKIEngine, ca_id: str, manifest: CRLManifest | None) -> int:
    """Return the next CRL number. Complete and delta CRLs share one sequence (RFC 5280, section 5.2.3)."""
    delta = load_delta_crl(engine, ca_id)
    return 1 + max(0 if manifest is None else manifest.number, 0 if delta is None else delta.number)


def _is_dated_in_future(crl: CRLManifest | DeltaCRL | None, now: float) -> bool:
    return crl is not None and crl.this_update > now + _FUTURE_SECONDS_MAX


def _find_expired_weeks(manifest: CRLManifest | None, now: float) -> set[str]:
    """Return the expiry weeks that had already passed when the last CRL was built.

    An entry must remain until it has appeared on a CRL issued after its certificate expired (RFC 5280, section 3.3).
    If an expired week receives new entries, the caller therefore keeps that week's entries for one more CRL.
    """
    if manifest is None or manifest.is_disabled or _is_dated_in_future(manifest, now):
        return set()
    weeks = {key.partition("/")[0] for key, _ in manifest.parts}
    return {week for week in weeks if (int(week, 16) + 1) * WEEK_SECONDS <= manifest.this_update}


def _append_entries(
    engine: PKIEngine, ca_id: str, manifest: CRLManifest | None, pending_entry_keys: list[str]
) -> tuple[dict[str, bytes], dict[str, int]]:
    """Append pending entries to their parts, and return the changed parts and the sizes of all parts."""
    sizes = {} if manifest is None else dict(manifest.parts)
    changed_parts: dict[str, bytearray] = {}
    last_part_numbers: dict[str, int] = {}
    for key in sizes:
        week, _, number = key.partition("/")
        last_part_numbers[week] = max(last_part_numbers.get(week, 0), int(number, 16))
    for name in pending_entry_keys:
        week = name.partition("/")[0]
        key = f"{week}/{last_part_numbers.setdefault(week, 0):04x}"
        if sizes.get(key, 0) >= PART_BYTES_MAX:
            last_part_numbers[week] += 1
            key = f"{week}/{last_part_numbers[week]:04x}"
        if key not in changed_parts:
            changed_parts[key] = bytearray(_read_part(engine, ca_id, key)[: sizes.get(key, 0)])
        changed_parts[key] += engine.view.get(f"{CRL_PREFIX}{ca_id}/new/{name}") or b""
        sizes[key] = len(changed_parts[key])
    return {key: bytes(content) for key, content in changed_parts.items()}, sizes


def import_crl(engine: PKIEngine, ca_id: str, manifest: CRLManifest, pending_keys: Iterable[str]) -> None:
    """Store a CRL that Vault or OpenBao signed, during a migration. The store must have no concurrent users.

    `pending_keys` yields the storage keys of the CRL's entries, which are stored as pending entries. All of them are
    moved to the parts now. A rebuild handles only `PENDING_ENTRIES_MAX` pending entries, so the first rebuilt CRLs
    would otherwise be incomplete.
    """
    prefix, keys = f"{CRL_PREFIX}{ca_id}/", iter(pending_keys)
    while batch := list(islice(keys, PENDING_ENTRIES_MAX)):
        changed_parts, sizes = _append_entries(
            engine, ca_id, manifest, [key.removeprefix(prefix + "new/") for key in batch]
        )
        manifest = msgspec.structs.replace(manifest, parts=tuple(sorted(sizes.items())))
        for key, content in changed_parts.items():
            with engine.view.transaction() as tx:
                tx.put(f"{prefix}part/{key}", content)
        with engine.view.transaction() as tx:
            for key in batch:
                tx.delete(key)
    with engine.view.transaction() as tx:
        tx.put(prefix + "head", records.encode(msgspec.structs.replace(manifest, is_disabled=True)))


async def publish_delta_crl(engine: PKIEngine, ca_id: str) -> None:
    """Sign a delta CRL with the pending entries. If there are too many, rebuild the complete CRL instead."""
    async with engine.crl_publish_locks[ca_id]:  # concurrent delta CRLs would get the same number
        prefix, now = f"{CRL_PREFIX}{ca_id}/", engine.now()
        manifest, revocation_signer = load_crl_manifest(engine, ca_id), find_revocation_signer(engine, ca_id)
        names = engine.view.walk(prefix + "new", limit=DELTA_ENTRIES_MAX)
        if manifest is None or revocation_signer is None or len(names) >= DELTA_ENTRIES_MAX:
            await publish_crl(engine, ca_id)
            return
        number = _compute_next_crl_number(engine, ca_id, manifest)
        entries = tuple(engine.view.get(f"{prefix}new/{name}") or b"" for name in names)
        validity = now, now + int(parse_duration(engine.get_crl_config().expiry))
        delta = await engine.run_steps(
            revocation_signer.signer.key, _sign_delta(revocation_signer, manifest.number, number, validity, entries)
        )
        with engine.view.transaction() as tx:
            if not _is_superseded(tx, ca_id, manifest, number):
                _require_crl_issuer(tx, revocation_signer, ca_id)
                tx.put(prefix + "delta", records.encode(delta))
        await tx.commit()


async def _sign_empty_delta(engine: PKIEngine, revocation_signer: RevocationSigner, manifest: CRLManifest) -> DeltaCRL:
    """Sign the delta CRL that goes with a new complete CRL. Both have the same number (RFC 5280, section 5.2.3)."""
    validity = manifest.this_update, manifest.next_update
    return await engine.run_steps(
        revocation_signer.signer.key, _sign_delta(revocation_signer, manifest.number, manifest.number, validity, ())
    )


def _sign_delta(
    revocation_signer: RevocationSigner,
    base_number: int,
    number: int,
    validity: tuple[int, int],
    entries: tuple[bytes, ...],
) -> Steps[DeltaCRL]:
    skeleton = build_crl_skeleton(*revocation_signer, number, validity, base_number)
    signed = yield from build_crl(*revocation_signer, skeleton, entries)
    return DeltaCRL(number=number, this_update=validity[0], next_update=validity[1], der=signed)


async def refresh_crls(engine: PKIEngine, *, skips_external_keys: bool = False) -> float:
    """Rebuild CRLs that expire soon and delta CRLs that are due. Return when the next rebuild is due.

    Also rebuild a CRL that lacks an entry because the node that handled the revocation stopped before the rebuild,
    or because the CA's HSM was unreachable. A CRL that a wrong clock dated in the future is rebuilt too, because
    clients reject it.
    """
    config, now = engine.get_crl_config(), engine.now()
    grace = parse_duration(config.auto_rebuild_grace_period)
    rebuild_lead_seconds, due = min(grace, parse_duration(config.expiry) / 2), math.inf
    for ca_id in map_cas_to_issuers(engine):
        await asyncio.sleep(0)  # the signer lookup scans all issuers for each CA
        revocation_signer = find_revocation_signer(engine, ca_id)
        if revocation_signer is None or (skips_external_keys and revocation_signer.signer.is_external):
            continue
        manifest, delta = load_crl_manifest(engine, ca_id), load_delta_crl(engine, ca_id)
        defers_rebuilds = config.auto_rebuild or config.disable
        has_pending_entries = not defers_rebuilds and bool(engine.view.walk(f"{CRL_PREFIX}{ca_id}/new", limit=1))
        is_invalid = has_pending_entries or _is_dated_in_future(manifest, now) or _is_dated_in_future(delta, now)
        if manifest is None or is_invalid or manifest.next_update - now < rebuild_lead_seconds:
            await _rebuild_or_log(engine, ca_id, publish_crl(engine, ca_id))
            due = now
        elif not config.enable_delta:
            due = min(due, manifest.next_update - rebuild_lead_seconds)
        elif delta is None or now - delta.this_update >= parse_duration(config.delta_rebuild_interval):
            await _rebuild_or_log(engine, ca_id, publish_delta_crl(engine, ca_id))
            due = now
        else:
            due = min(
                due,
                manifest.next_update - rebuild_lead_seconds,
                delta.this_update + parse_duration(config.delta_rebuild_interval),
            )
    return due


async def _rebuild_or_log(engine: PKIEngine, ca_id: str, rebuild: Awaitable[None]) -> None:
    """Await a rebuild and log an HSM failure, so that it does not stop the other CAs' rebuilds or the tidy."""
    if error := await catch_external_key_error(engine, ca_id, rebuild):
        _log.warning("CRL was not rebuilt, its external key cannot sign", error=str(error))
