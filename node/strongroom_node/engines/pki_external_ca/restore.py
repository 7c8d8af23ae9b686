"""A restore leaves accounts and orders as they are, like the CA. A deleted role returns with its certificates."""

from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import order_store
from strongroom_node.engines.pki_external_ca.dns.providers import RFC2136_PROVIDERS, ROUTE53_PROVIDERS
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.records import (
    ACCOUNTS,
    FETCHES,
    NAME_DELAYS,
    OPEN_INDEX,
    ORDERS,
    REVOCATIONS,
    ROLES,
    SERIAL_INDEX,
    SERIES,
    STAGED_KEYS,
)
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_storage.view import StorageView


async def _merge_roles(states: RestoreStates) -> None:
    view = states.restored
    returned_keys: set[str] = set()
    async for name in iter_time_sliced(await states.list_differences(ROLES.prefix)):
        if (role := ROLES.get(view, name)) is None:
            await states.copy(ROLES.prefix + name)
            states.report(Outcome.KEPT, f"role/{name}")
        elif (current := ROLES.get(states.current, name)) is None:
            states.report(Outcome.RETURNED, f"role/{name}")
            async for names_hash in iter_time_sliced(await states.list_deleted(f"{SERIES.prefix}{role.id}/")):
                returned_keys.update(_return_series(states, f"{role.id}/{names_hash}"))
        else:  # its certificates belong to its current ID, and only their account can revoke them
            if current.acme_account_name != role.acme_account_name:
                states.report(Outcome.CHANGED, f"role/{name}")
            with view.transaction() as tx:
                ROLES.put(tx, name, current, replace(role, id=current.id, acme_account_name=current.acme_account_name))
    await states.copy(ORDERS.prefix, SERIES.prefix, SERIAL_INDEX, is_excluded=returned_keys.__contains__)


def _return_series(states: RestoreStates, key: str) -> list[str]:
    """Return the storage keys of a deleted series and of its deleted orders, or none if its newest one was revoked."""
    series = SERIES.get(states.restored, key)
    if series is None or _is_revoked(states.current, series.order_ids[0]):
        return []
    with states.restored.transaction() as tx:  # the order of an unfinished renewal does not return
        SERIES.put(tx, key, series, replace(series, renewal_order_id="", failed_order_id=""))
    keys = [SERIES.prefix + key]
    for order_id in series.order_ids:
        order = ORDERS.get(states.restored, order_id)
        if order is not None and order.certificate is not None and not _is_revoked(states.current, order_id):
            keys += [ORDERS.prefix + order_id, order_store.build_serial_key(order.certificate.serial_number)]
    return keys


def _is_revoked(view: StorageView, order_id: str) -> bool:
    return order_store.find_revocation(view, order_id, ORDERS.get(view, order_id)) is not None


async def _wake_tasks(engine: ExternalCAEngine, current: StorageView) -> None:
    """Let the series of the changed roles decide again whether to renew."""
    async for name, role in iter_time_sliced((await ROLES.load_all(engine.view)).items()):
        if role != ROLES.get(current, name):
            with engine.view.transaction() as tx:
                order_store.wake_role_tasks(engine, tx, role)


RESTORE_RULES: Final = RestoreRules(
    returning={"config/dns/rfc2136/": RFC2136_PROVIDERS, "config/dns/aws-route53/": ROUTE53_PROVIDERS},
    users={"config/acme-account/": ACCOUNTS},  # a deleted one cannot return, because the CA has deactivated it
    credentials=(STAGED_KEYS.prefix, OPEN_INDEX, NAME_DELAYS.prefix, FETCHES.prefix, REVOCATIONS.prefix),
    merged=(ROLES.prefix, ORDERS.prefix, SERIES.prefix, SERIAL_INDEX),
    merge=_merge_roles,
    finish=_wake_tasks,
)
