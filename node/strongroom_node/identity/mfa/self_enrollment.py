"""Decide who may enroll in TOTP with the first factor alone, and store the secrets that a login has confirmed."""

from collections.abc import Mapping

from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.records import MFAMethod, TOTPSettings, WebAuthnSettings
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import PermissionDenied


def may_self_enroll(store: MFAStore, method: MFAMethod, entity_id: str) -> bool:
    """Return whether a method allows self-enrollment, and a new secret could bypass no factor of the entity.

    Any TOTP secret or passkey counts, because another enforcement or a policy may accept this method in its place.
    Only an external service knows who is enrolled with it, so one that is an alternative to the method counts too.
    """
    if not (isinstance(method.settings, TOTPSettings) and method.settings.enable_self_enrollment):
        return False
    methods = store.list_methods()
    if any(store.has_secret(other.id, entity_id) for other in methods):
        return False
    service_ids = {other.id for other in methods if not isinstance(other.settings, TOTPSettings | WebAuthnSettings)}
    return not any(
        method.id in enforcement.mfa_method_ids and not service_ids.isdisjoint(enforcement.mfa_method_ids)
        for enforcement in store.iter_enforcements()
    )


async def store_new_secrets(store: MFAStore, entity_id: str, secrets: Mapping[str, TOTP]) -> None:
    """Give an entity the secrets, by method ID, with which its login passed. Raises PermissionDenied.

    The entity may have got a factor since the secrets were generated, possibly in a write that is not yet applied.
    """
    with store.view.transaction() as tx:
        methods = store.list_methods()
        allowed_ids = {method.id for method in methods if may_self_enroll(store, method, entity_id)}
        has_factor = any(tx.get(f"{records.SECRET_PREFIX}{method.id}/{entity_id}") is not None for method in methods)
        if has_factor or not secrets.keys() <= allowed_ids:
            raise PermissionDenied("permission denied: self-enrollment is no longer allowed; log in again")
        for method_id, secret in secrets.items():
            tx.put(f"{records.SECRET_PREFIX}{method_id}/{entity_id}", records.encode(secret))
    await tx.commit()
