"""Decide whether a login requires MFA, and validate the second factors of logins and other requests."""

import math
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.backoff import compute_remaining_backoff
from strongroom_node.identity.mfa.factors import Factors, get_passcode
from strongroom_node.identity.mfa.passkeys.challenges import ChallengeScope
from strongroom_node.identity.mfa.passkeys.store import EntityPasskeys
from strongroom_node.identity.mfa.records import Enforcement, MFAAttempts, MFAMethod, TOTPSettings, WebAuthnSettings
from strongroom_node.identity.mfa.self_enrollment import select_self_enrollable
from strongroom_node.identity.mfa.services import load_validator
from strongroom_node.identity.mfa.services.service import (
    PUSH_APPROVAL_TIMEOUT_SECONDS,
    FactorRejected,
    MFAServiceUser,
    ServiceEnvironment,
)
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.policy.template import IdentityContext, render_template
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import PermissionDenied, format_multierror
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.web import WebRequestFailed

SERVICE_ATTEMPTS_MAX: Final = 5
"""Number of failed attempts with an external MFA service before backoff starts."""
SERVICE_BACKOFF_SECONDS: Final = 30.0


@dataclass(frozen=True, slots=True)
class LoginUser:
    """The user whose second factor is validated, and the client address."""

    identity: IdentityContext
    address: str
    challenge_scope: ChallengeScope | None = None
    """What a passkey's challenge must have been issued for; None where a client cannot obtain a challenge."""
    new_secrets: Mapping[str, TOTP] = field(default_factory=dict, repr=False)
    """See `PendingLogin.new_secrets`."""


def matches_login(mount: Mount, identity_ids: frozenset[str], enforcement: Enforcement) -> bool:
    """Return whether an enforcement matches a login by mount, mount type, entity or group.

    `identity_ids` holds the IDs of the entity, of the entities merged into it, and of its groups.
    """
    return (
        mount.accessor in enforcement.auth_method_accessors
        or mount.type in enforcement.auth_method_types
        or not identity_ids.isdisjoint((*enforcement.identity_entity_ids, *enforcement.identity_group_ids))
    )


class MFAValidator:
    """Validator of second factors. Used passcodes and failed attempts are recorded in the store."""

    def __init__(self, store: MFAStore, environment: ServiceEnvironment) -> None:
        """Use `environment` to call external MFA services."""
        self._store = store
        self._environment = environment

    async def describe_requirement(self, enforcements: Collection[Enforcement], entity_id: str) -> dict[str, object]:
        """Describe the enforcements for a login response. Each one is satisfied by any one of its methods."""
        method_ids: set[str] = set()
        listed_count = 0
        async for enforcement in iter_time_sliced(enforcements):
            method_ids.update(enforcement.mfa_method_ids)
            listed_count += len(enforcement.mfa_method_ids)
        enrollable_ids = await select_self_enrollable(self._store, method_ids, entity_id)
        summaries = {
            method.id: method.summarize() | ({"self_enrollment_enabled": True} if method.id in enrollable_ids else {})
            for method in filter(None, map(self._store.get_method, method_ids))
        }
        constraints: dict[str, object] = {}
        async for enforcement in iter_time_sliced(enforcements):
            methods = [summaries[each] for each in dict.fromkeys(enforcement.mfa_method_ids) if each in summaries]
            constraints[enforcement.name] = pre_encode_if_many_records({"any": methods}, listed_count)
        return constraints

    async def validate(self, enforcements: Collection[Enforcement], user: LoginUser, factors: Factors) -> set[str]:
        """Validate one method of each enforcement. A method that is in several enforcements is validated once.

        Returns the IDs of the validated methods. Raises PermissionDenied with the reasons for the failure.
        """
        validated_method_ids: set[str] = set()
        async for enforcement in iter_time_sliced(enforcements):
            if validated_method_ids.isdisjoint(enforcement.mfa_method_ids):
                validated_method_ids.add(await self._satisfy_enforcement(enforcement, user, factors))
        return validated_method_ids

    async def validate_all(self, names: Iterable[str], user: LoginUser, factors: Factors) -> None:
        """Validate every method, given by name or ID. Raises PermissionDenied with the reason.

        No passcode is consumed and no push is sent unless the caller has sent credentials for all methods.
        """
        methods = self._require_methods(list(names))
        if missing := [method for method in methods.values() if _find_passcodes(method, factors) is None]:
            hints = map(_format_header_hint, missing)
            raise PermissionDenied(
                f"permission denied: this path requires MFA; send {','.join(hints)} in X-Vault-MFA, or with -mfa"
            )
        for method in methods.values():
            try:
                await self._validate_factor(method, user, get_passcode(_find_passcodes(method, factors) or ()))
            except (FactorRejected, WebRequestFailed) as error:
                name = method.name or method.id
                raise PermissionDenied(f'permission denied: MFA method "{name}" failed: {error}') from None

    def _require_methods(self, names: Collection[str]) -> dict[str, MFAMethod]:
        methods = self._store.find_methods(names)
        for name in names:
            if name not in methods:
                raise PermissionDenied(
                    f'permission denied: this path requires MFA method "{name}", which does not exist'
                )
        return {methods[name].id: methods[name] for name in names}

    async def _satisfy_enforcement(self, enforcement: Enforcement, user: LoginUser, factors: Factors) -> str:
        reasons: list[str] = []
        method_ids = dict.fromkeys(enforcement.mfa_method_ids)  # a duplicate must not cost another attempt
        async for method_id in iter_time_sliced(method_ids):
            method = self._store.get_method(method_id)
            passcodes = None if method is None else _find_passcodes(method, factors)
            if method is None or passcodes is None:
                continue
            try:
                await self._validate_factor(method, user, get_passcode(passcodes))
            except FactorRejected as rejection:
                reasons.append(str(rejection))
            except WebRequestFailed as failure:
                reasons.append(f"the request to the MFA service failed: {failure}")
            else:
                return method.id
        if not reasons:
            reasons = ["failed to find MFA credentials associated with any MFA method ID"]
        ids = " ".join(enforcement.mfa_method_ids)
        message = format_multierror(*reasons, f"login MFA validation failed for methodID: [{ids}]")
        raise PermissionDenied(f"failed to satisfy enforcement {enforcement.name}. error: {message}")

    async def _validate_factor(self, method: MFAMethod, user: LoginUser, passcode: str) -> None:
        """Validate one second factor. Raise FactorRejected, or WebRequestFailed if the service fails."""
        if isinstance(method.settings, TOTPSettings):
            new_secret = user.new_secrets.get(method.id)
            await check_passcode(self._store, method, method.settings, user.identity.id, passcode, new_secret)
        elif isinstance(method.settings, WebAuthnSettings):
            if user.challenge_scope is None or not passcode:
                raise FactorRejected("a passkey needs an assertion for a challenge from sys/mfa/webauthn/challenge")
            await EntityPasskeys(self._store, method, user.identity.id).verify(passcode, user.challenge_scope)
        else:
            await self._validate_with_service(method, user, passcode)

    async def _validate_with_service(self, method: MFAMethod, user: LoginUser, passcode: str) -> None:
        """Validate with an external service. Count the attempt first, so concurrent logins cannot bypass the limit."""
        username, path = (
            render_username(method, user.identity),
            f"{records.ATTEMPTS_PREFIX}{method.id}/{user.identity.id}",
        )
        await self._add_failed_attempts(path, 1)
        started_at = self._environment.now()
        try:
            service_user = MFAServiceUser(username, user.address, passcode)
            await load_validator(method.type)(self._environment, method.settings, service_user)
        except WebRequestFailed:
            if self._environment.now() - started_at < PUSH_APPROVAL_TIMEOUT_SECONDS:
                await self._add_failed_attempts(path, -1)  # the call failed early, so the user was not prompted
            raise
        with self._store.view.transaction() as tx:
            tx.delete(path)
        await tx.commit()

    async def _add_failed_attempts(self, path: str, count: int) -> None:
        """Add `count` to the failed attempts. Raise FactorRejected if a new attempt comes during the backoff."""
        now = self._store.now()
        with self._store.view.transaction() as tx:
            attempts = tx.get_cached(path, records.decode_attempts) or MFAAttempts()
            if count > 0:
                _enforce_backoff(attempts, SERVICE_ATTEMPTS_MAX, SERVICE_BACKOFF_SECONDS, now)
            tx.put(path, records.encode(_add_failures(attempts, now, count)))
        await tx.commit()


async def check_passcode(
    store: MFAStore,
    method: MFAMethod,
    settings: TOTPSettings,
    entity_id: str,
    passcode: str,
    new_secret: TOTP | None = None,
) -> None:
    """Validate a TOTP passcode. Accept it only once, and reject older ones afterward (RFC 6238, section 5.2).

    `new_secret` applies if the entity has no secret yet. Raises FactorRejected.
    """
    path, now = f"{method.id}/{entity_id}", store.now()
    with store.view.transaction() as tx:
        secret = tx.get_cached(records.SECRET_PREFIX + path, records.decode_secret) or new_secret
        attempts = tx.get_cached(records.ATTEMPTS_PREFIX + path, records.decode_attempts) or MFAAttempts()
        if secret is None:
            raise FactorRejected(f'MFA secret for method name "{method.name}" not present in entity "{entity_id}"')
        _enforce_backoff(attempts, settings.max_validation_attempts, secret.period, now)
        time_step = max(secret.find_periods(passcode, now), default=-1)
        is_fresh = time_step > attempts.last_used_time_step
        tx.put(
            records.ATTEMPTS_PREFIX + path,
            records.encode(MFAAttempts(last_used_time_step=time_step) if is_fresh else _add_failures(attempts, now)),
        )
    await tx.commit()
    if time_step < 0:
        raise FactorRejected("MFA credentials not supplied or incorrect")
    if not is_fresh:
        raise FactorRejected(f"code already used; new code is available in {secret.period} seconds")


def render_username(method: MFAMethod, identity: IdentityContext) -> str:
    """Return the username for an MFA service. Raise FactorRejected if the method's template yields no value."""
    template = getattr(method.settings, "username_format", "")
    username = render_template(template, identity) if template else identity.name
    if not username:
        raise FactorRejected("no value could be found for one of the template directives")
    return username


def _format_header_hint(method: MFAMethod) -> str:
    if isinstance(method.settings, WebAuthnSettings):
        return f"{method.name or method.id}:ASSERTION"
    return f"{method.name or method.id}{':PASSCODE' if method.uses_passcode else ''}"


def _find_passcodes(method: MFAMethod, factors: Factors) -> tuple[str, ...] | None:
    return factors.get(method.id, factors.get(method.name or method.id))


def _add_failures(attempts: MFAAttempts, now: float, count: int = 1) -> MFAAttempts:
    return MFAAttempts(
        failures=max(0, attempts.failures + count),
        last_failure_at=now,
        last_used_time_step=attempts.last_used_time_step,
    )


def _enforce_backoff(attempts: MFAAttempts, attempts_max: int, first_delay_seconds: float, now: float) -> None:
    remaining_seconds = compute_remaining_backoff(attempts, attempts_max, first_delay_seconds, now)
    if remaining_seconds > 0:
        raise FactorRejected(
            f"maximum MFA validation attempts {attempts.failures + 1} exceeded the allowed attempts {attempts_max}. "
            f"Please try again in {math.ceil(remaining_seconds)} seconds"
        )
