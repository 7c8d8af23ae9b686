"""Decide who may enroll in TOTP with the first factor alone, and store the secrets that a login has confirmed."""

from collections.abc import Collection, Mapping

from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.records import MFAMethod, TOTPSettings, WebAuthnSettings
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import PermissionDenied


async def select_self_enrollable(store: MFAStore, method_ids: Collection[str], entity_id: str) -> set[str]:
    """Return those of the methods that allow self-enrollment, if a new secret could bypass no factor of the entity.

    Any TOTP secret or passkey counts, because another enforcement or a policy may accept this method in its place.
    Only an external service knows who is enrolled with it, so one that is an alternative to the method counts too.
    """
    allowed_ids = {method_id for method_id in method_ids if _allows_self_enrollment(store.get_method(method_id))}
    if not allowed_ids:
        return set()
    service_ids = set()
    async for method in iter_time_sliced(store.list_methods()):
        if store.has_secret(method.id, entity_id):
            return set()
        if not isinstance(method.settings, TOTPSettings | WebAuthnSettings):
            service_ids.add(method.id)
    if service_ids:
        scan = await store.scan_enforcements(select=lambda each: not service_ids.isdisjoint(each.mfa_method_ids))
        async for enforcement in iter_time_sliced(scan.finish().values()):
            allowed_ids.difference_update(enforcement.mfa_method_ids)
    return allowed_ids


def _allows_self_enrollment(method: MFAMethod | None) -> bool:
    return method is not None and isinstance(method.settings, TOTPSettings) and method.settings.enable_self_enrollment


async def store_new_secrets(store: MFAStore, entity_id: str, secrets: Mapping[str, TOTP]) -> None:
    """Give an entity the secrets, by method ID, with which its login passed. Raises PermissionDenied.

    The entity may have got a factor since the secrets were generated, possibly in a write that is not yet applied.
    """
    allowed_ids = await select_self_enrollable(store, secrets.keys(), entity_id)
    with store.view.transaction() as tx:
        methods = store.list_methods()
        allowed_ids &= {method.id for method in methods if _allows_self_enrollment(method)}
        has_factor = any(tx.get(f"{records.SECRET_PREFIX}{method.id}/{entity_id}") is not None for method in methods)
        if has_factor or not secrets.keys() <= allowed_ids:
            raise PermissionDenied("permission denied: self-enrollment is no longer allowed; log in again")
        for method_id, secret in secrets.items():
            tx.put(f"{records.SECRET_PREFIX}{method_id}/{entity_id}", records.encode(secret))
    await tx.commit()
