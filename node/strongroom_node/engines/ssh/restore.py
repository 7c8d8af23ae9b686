"""A restore leaves OTPs and CAs as they are. A deleted CA returns, and is the default only if there is none."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.ssh import issuer_store
from strongroom_node.engines.ssh.engine import ROLES, ZERO_ADDRESS_ROLES, OTPRole
from strongroom_node.engines.ssh.issuer_store import DEFAULT_ISSUER, OTHER_ISSUERS, StoredCA
from strongroom_node.engines.ssh.otp import OTP_PREFIX
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_storage.view import StorageView


async def _merge(states: RestoreStates) -> None:
    await _keep_later_roles(states)
    await _merge_issuers(states)


async def _keep_later_roles(states: RestoreStates) -> None:
    """Keep the later roles. Each is on the zero-address list only if it is now, whatever names the snapshot's has."""
    later_names = set(await states.copy_later(ROLES.prefix))
    for name in later_names:
        states.report(Outcome.KEPT, f"roles/{name}")
    saved_names = ZERO_ADDRESS_ROLES.get(states.restored) or ()
    names = (
        *(name for name in saved_names if name not in later_names),
        *(name for name in ZERO_ADDRESS_ROLES.get(states.current) or () if name in later_names),
    )
    if names != saved_names:
        with states.restored.transaction() as tx:
            otp_names = tuple(name for name in names if isinstance(ROLES.get(tx, name), OTPRole))
            ZERO_ADDRESS_ROLES.put(tx, "", saved_names, otp_names or None)


async def _merge_issuers(states: RestoreStates) -> None:
    view = states.restored
    saved_default_key = _get_default_key(view)
    saved_cas = _load_cas(view)
    await states.copy(DEFAULT_ISSUER.prefix, OTHER_ISSUERS.prefix)
    cas = _load_cas(view)
    for public_key in cas.keys() - saved_cas.keys():
        states.report(Outcome.KEPT, _build_path(cas[public_key]))
    async for public_key, saved_ca in iter_time_sliced(saved_cas.items()):
        if (ca := cas.get(public_key)) is not None:
            if ca != saved_ca:
                states.report(Outcome.CHANGED, _build_path(ca))
        elif len(cas) >= issuer_store.ISSUERS_MAX:
            states.report(Outcome.STILL_DELETED, f"issuer/{saved_ca.id}")
            continue
        else:
            is_name_taken = issuer_store.find_issuer(view, saved_ca.name) is not None
            ca = cas[public_key] = replace(saved_ca, name="") if is_name_taken else saved_ca
            with view.transaction() as tx:
                issuer_store.put_issuer(tx, ca)
            states.report(Outcome.RETURNED, _build_path(ca))
        if _build_path(ca) != _build_path(saved_ca):
            states.report_rename(_build_path(saved_ca), _build_path(ca))
    if (default_key := _get_default_key(view)) not in {"", saved_default_key}:
        states.report(Outcome.CHANGED, "config/issuers")
    elif not default_key and saved_default_key in cas:
        with view.transaction() as tx:
            issuer_store.put_default_issuer(tx, cas[saved_default_key])


def _load_cas(view: StorageView) -> dict[str, StoredCA]:
    """Return the CAs by public key, because one from a takeover gets another ID when it is imported again."""
    return {issuer.stored.public_without_comment: issuer.stored for issuer in issuer_store.iterate_issuers(view)}


def _get_default_key(view: StorageView) -> str:
    default = DEFAULT_ISSUER.get(view)
    return "" if default is None else default.public_without_comment


def _build_path(ca: StoredCA) -> str:
    return f"issuer/{ca.name or ca.id}"


RESTORE_RULES: Final = RestoreRules(
    leased=(OTP_PREFIX,),
    merged=(ROLES.prefix, ZERO_ADDRESS_ROLES.prefix, DEFAULT_ISSUER.prefix, OTHER_ISSUERS.prefix),
    merge=_merge,
)
