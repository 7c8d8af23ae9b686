"""A restore leaves certificates, revocations, CRLs, issuers and keys as they are. A deleted issuer or key returns."""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from cryptography.x509.oid import PublicKeyAlgorithmOID
from msgspec.structs import replace

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.acme import records as acme
from strongroom_node.engines.pki.chains import SignatureChecks, find_chains
from strongroom_node.engines.pki.crl_publisher import CRL_PREFIX, REVOKED_PREFIX, refresh_crls
from strongroom_node.engines.pki.engine import (
    CERTIFICATE_PREFIX,
    CLUSTER_CONFIG,
    CRL_CONFIG,
    DEFAULT_CRL_CONFIG,
    ISSUER_DIRECTORY,
    ISSUER_PREFIX,
    ISSUERS_MAX,
    KEY_DIRECTORY,
    KEY_PREFIX,
    ROLES,
    URLS,
    PKIEngine,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.inventory import EXPIRY_INDEX, NAME_INDEX
from strongroom_node.engines.pki.issuer_store import put_issuer, update_chains
from strongroom_node.engines.pki.parent_revocation import adopt_revocations, mark_issuer_revoked
from strongroom_node.engines.pki.paths import tidy
from strongroom_node.engines.pki.paths.revoke import DEFERRED_REVOCATION_PREFIX, complete_deferred_revocations
from strongroom_node.engines.pki.records import CAKey, CRLManifest, Issuer, NameDirectory
from strongroom_node.engines.pki.revocation import (
    export_crl_number,
    export_revocation,
    import_revocation,
    supersede_crl,
)
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_storage.view import StorageView


class _Collection[T](NamedTuple):
    """A mount's keys or its issuers. Their storage keys are also their API paths."""

    records: Records[T]
    directory_key: str
    get_identity: Callable[[T], bytes]
    """Returns what a record has in common with a later import of the same key or certificate."""
    get_settings: Callable[[T], T]
    """Returns a record without the fields that follow from other records."""

    async def load(self, view: StorageView) -> tuple[NameDirectory, dict[str, T]]:
        return load_directory(view, self.directory_key), await self.records.load_all(view)

    def build_path(self, directory: NameDirectory, record_id: str) -> str:
        return self.records.prefix + (directory.names.get(record_id) or record_id)


_KEYS: Final = _Collection(Records(KEY_PREFIX, CAKey), KEY_DIRECTORY, lambda key: key.public, lambda key: key)
_ISSUERS: Final = _Collection(
    Records(ISSUER_PREFIX, Issuer),
    ISSUER_DIRECTORY,
    lambda issuer: issuer.certificate,
    lambda issuer: replace(issuer, key="", chain=(), manual_chain=()),
)
_CA_LOCATIONS: Final = (KEY_PREFIX, KEY_DIRECTORY, ISSUER_PREFIX, ISSUER_DIRECTORY)
_REVOCATION_LOCATIONS: Final = (REVOKED_PREFIX, CERTIFICATE_PREFIX, CRL_PREFIX)


async def _merge(states: RestoreStates) -> None:
    await _merge_cas(states)
    await _merge_revocations(states)
    await states.copy_existing(DEFERRED_REVOCATION_PREFIX)  # the snapshot's stay too, as its other revocations do


async def _merge_cas(states: RestoreStates) -> None:
    if not any([await states.list_differences(location) for location in _CA_LOCATIONS]):
        return
    key_directory, keys = await _KEYS.load(states.restored)
    issuer_directory, issuers = await _ISSUERS.load(states.restored)
    await states.copy(*_CA_LOCATIONS)
    _, returned_key_ids = await _return_records(states, _KEYS, key_directory, keys)
    unchained = {issuer_id: replace(issuer, chain=()) for issuer_id, issuer in issuers.items()}
    issuer_ids, returned_issuer_ids = await _return_records(states, _ISSUERS, issuer_directory, unchained)
    async for old_id, issuer_id in iter_time_sliced(issuer_ids.items()):
        issuer = load_issuer(states.restored, issuer_id).stored
        if issuers[old_id].revoked_at and not issuer.revoked_at:  # it has returned with an earlier snapshot
            with states.restored.transaction() as tx:
                put_issuer(tx, issuer_id, mark_issuer_revoked(issuer, issuers[old_id].revoked_at))
    if returned_key_ids or returned_issuer_ids:
        await _link_keys(states.restored)
        await _repair_manual_chains(states.restored, issuers, issuer_ids, returned_issuer_ids)
        await _update_chains(states.restored)


async def _return_records[T](
    states: RestoreStates, collection: _Collection[T], saved_directory: NameDirectory, saved_records: Mapping[str, T]
) -> tuple[dict[str, str], set[str]]:
    """Store the snapshot's deleted records, and report. Return the new ID for each old one, and those that returned."""
    current_directory, current_records = await collection.load(states.restored)
    ids_by_identity = {collection.get_identity(record): record_id for record_id, record in current_records.items()}
    directory = current_directory
    new_ids = {}
    async for record_id, record in iter_time_sliced(saved_records.items()):
        name = saved_directory.names[record_id]
        if current_id := ids_by_identity.get(collection.get_identity(record)):
            new_ids[record_id] = current_id
            is_unchanged = collection.get_settings(record) == collection.get_settings(current_records[current_id])
            if not is_unchanged or name != directory.names[current_id]:
                states.report(Outcome.CHANGED, collection.build_path(directory, current_id))
        elif len(directory.names) >= ISSUERS_MAX:
            states.report(Outcome.STILL_DELETED, collection.records.prefix + record_id)
            continue
        else:
            new_ids[record_id] = record_id
            directory = replace(directory, names={**directory.names, record_id: "" if directory.find(name) else name})
            with states.restored.transaction() as tx:
                collection.records.put(tx, record_id, None, record)
            states.report(Outcome.RETURNED, collection.build_path(directory, record_id))
        old_path = collection.build_path(saved_directory, record_id)
        if old_path != (path := collection.build_path(directory, new_ids[record_id])):
            states.report_rename(old_path, path)
    for record_id in current_records.keys() - new_ids.values():
        states.report(Outcome.KEPT, collection.build_path(directory, record_id))
    saved_default = new_ids.get(saved_directory.default, "")
    directory = replace(
        directory,
        default=directory.default or saved_default,
        default_follows_latest_issuer=saved_directory.default_follows_latest_issuer,
    )
    if directory.default != saved_default:
        states.report(Outcome.CHANGED, collection.directory_key)
    if directory != current_directory:
        with states.restored.transaction() as tx:
            tx.put(collection.directory_key, records.encode(directory))
    return new_ids, directory.names.keys() - current_records.keys()


async def _link_keys(view: StorageView) -> None:
    """Give each issuer the mount's key for its certificate. Either one may have been imported again, under a new ID."""
    keys = await _KEYS.records.load_all(view)
    key_ids = {key.public: key_id for key_id, key in keys.items()}
    async for issuer_id in iter_time_sliced(load_directory(view, ISSUER_DIRECTORY).names):
        issuer = load_issuer(view, issuer_id)
        if issuer.stored.key not in keys:
            can_sign = issuer.certificate.public_key_algorithm_oid != PublicKeyAlgorithmOID.RSASSA_PSS
            key_id = key_ids.get(issuer.public_key_der, "") if can_sign else ""
            with view.transaction() as tx:
                put_issuer(tx, issuer_id, replace(issuer.stored, key=key_id))


async def _repair_manual_chains(
    view: StorageView, saved_issuers: Mapping[str, Issuer], new_ids: Mapping[str, str], returned_ids: set[str]
) -> None:
    """Undo the removal of the returned issuers from manual chains, unless a chain was also changed otherwise."""
    async for old_id, issuer_id in iter_time_sliced(new_ids.items()):
        issuer = load_issuer(view, issuer_id).stored
        chain = tuple(new_ids[each] for each in saved_issuers[old_id].manual_chain if each in new_ids)
        shortened_chain = tuple(each for each in chain if each not in returned_ids)
        if issuer.manual_chain != chain and (issuer_id in returned_ids or issuer.manual_chain == shortened_chain):
            with view.transaction() as tx:
                put_issuer(tx, issuer_id, replace(issuer, manual_chain=chain))


async def _update_chains(view: StorageView) -> None:
    issuer_ids = iter_time_sliced(load_directory(view, ISSUER_DIRECTORY).names)
    issuers = {issuer_id: load_issuer(view, issuer_id) async for issuer_id in issuer_ids}
    certificates = {issuer_id: issuer.certificate for issuer_id, issuer in issuers.items()}
    chains = {issuer_id: issuer.stored.chain for issuer_id, issuer in issuers.items() if issuer.stored.chain}
    signature_checks: SignatureChecks = {}
    await asyncio.to_thread(find_chains, certificates, chains, signature_checks)
    with view.transaction() as tx:
        update_chains(tx, signature_checks)


async def _merge_revocations(states: RestoreStates) -> None:
    """Add the snapshot's revocations and CRL numbers, which a mount lacks if it has returned with an earlier one."""
    view = states.restored
    status = tidy.STATUS.get(view) or tidy.TidyStatus()
    tidied_until = max(status.start_time, status.finish_time)
    lost = []
    async for serial in iter_time_sliced(await states.list_deleted(REVOKED_PREFIX)):
        if exported := export_revocation(view.get, serial):
            revocation = records.decode_revocation(exported[0])
            if revocation.not_after >= tidied_until:
                lost.append((serial, revocation, exported[1]))
    ca_ids = [directory.removesuffix("/") for directory in view.list_page(CRL_PREFIX)]
    saved_crls = {ca_id: _load_crl(view, ca_id) async for ca_id in iter_time_sliced(ca_ids)}
    await states.copy(*_REVOCATION_LOCATIONS)
    async for serial, revocation, der in iter_time_sliced(lost):
        with view.transaction() as tx:
            import_revocation(tx, serial, revocation, der)
    outdated_ca_ids = {revocation.ca_id for _, revocation, _ in lost}
    async for ca_id, (saved_manifest, saved_number) in iter_time_sliced(saved_crls.items()):
        manifest, number = _load_crl(view, ca_id)
        if saved_manifest is not None and (saved_number > number or ca_id in outdated_ca_ids):
            manifest = manifest or replace(saved_manifest, parts=())
            due_manifest = replace(manifest, number=max(number, saved_number), next_update=manifest.this_update)
            with view.transaction() as tx:
                tx.put(f"{CRL_PREFIX}{ca_id}/head", records.encode(due_manifest))


def _load_crl(view: StorageView, ca_id: str) -> tuple[CRLManifest | None, int]:
    """Return the manifest of a CA's complete CRL, and the last number of that or of its delta CRL."""
    manifest = view.get_cached(f"{CRL_PREFIX}{ca_id}/head", records.decode_crl_manifest)
    delta_number = export_crl_number(view.get(f"{CRL_PREFIX}{ca_id}/delta") or b"")
    return manifest, max(delta_number, manifest.number if manifest else 0)


async def _finish(engine: PKIEngine, current: StorageView) -> None:
    """Apply the revocations that the returned issuers have missed, and update the CRLs. No HSM is called."""
    view = engine.view
    returned_ids = [
        issuer_id
        async for issuer_id in iter_time_sliced(engine.get_issuer_directory().names)
        if view.get(ISSUER_PREFIX + issuer_id) != current.get(ISSUER_PREFIX + issuer_id)
    ]
    async for issuer_id in iter_time_sliced(returned_ids):
        with view.transaction() as tx:
            adopt_revocations(engine, tx, [issuer_id])
    if returned_ids or view.list_page(DEFERRED_REVOCATION_PREFIX) != current.list_page(DEFERRED_REVOCATION_PREFIX):
        await complete_deferred_revocations(engine, waits_for_crl=False)
    needs_rebuild = engine.get_crl_config().needs_rebuild_after(CRL_CONFIG.get(current) or DEFAULT_CRL_CONFIG)
    async for directory in iter_time_sliced(view.list_page(CRL_PREFIX)):
        if number := _find_number_to_exceed(view, current, CRL_PREFIX + directory, needs_rebuild=needs_rebuild):
            await supersede_crl(engine, directory.removesuffix("/"), number)
    with suppress(RequestError):  # the periodic work retries
        await refresh_crls(engine, skips_external_keys=True)


def _find_number_to_exceed(restored: StorageView, current: StorageView, prefix: str, *, needs_rebuild: bool) -> int:
    """Return the number of a CRL that clients may have, and would prefer to the restored one, or 0."""
    saved_number = 0
    numbers = [0]
    for key in (prefix + "head", prefix + "delta"):  # a complete CRL also replaces the delta CRLs before it
        saved_crl = restored.get(key) or b""
        current_crl = current.get(key) or b""
        saved_number = max(saved_number, export_crl_number(saved_crl))
        if (number := export_crl_number(current_crl)) >= saved_number and (needs_rebuild or saved_crl != current_crl):
            numbers.append(number)
    return max(numbers)


RESTORE_RULES: Final = RestoreRules(
    data=(URLS.prefix, CLUSTER_CONFIG.prefix, CRL_CONFIG.prefix, acme.CONFIG.prefix, tidy.AUTO_TIDY.prefix),
    roles={"roles/": ROLES},
    credentials=(EXPIRY_INDEX, NAME_INDEX, acme.PREFIX, tidy.STATUS.prefix),
    merged=(*_CA_LOCATIONS, *_REVOCATION_LOCATIONS, DEFERRED_REVOCATION_PREFIX),
    merge=_merge,
    finish=_finish,
)
