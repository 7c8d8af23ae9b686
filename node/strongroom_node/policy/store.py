"""The storage of ACL policies and password policies."""

import asyncio
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, Final

from strongroom_node.policy.acl import ROOT_POLICY, PolicySet
from strongroom_node.policy.acl_cache import (
    INLINE_CHARACTERS_MAX,
    ACLCache,
    Offload,
    PolicyCacheBudgets,
    PolicyNotCompiled,
    StoredPolicy,
)
from strongroom_node.policy.builtin import BUILTIN_POLICY_TEXTS, DEFAULT_TEXT, IMMUTABLE_POLICIES, INTERNAL_POLICIES
from strongroom_node.policy.mistakes.rules import list_policy_mistakes
from strongroom_node.policy.parse import PolicyInvalid, decode_policy_text, parse_policy
from strongroom_node.policy.password import (
    DEFAULT_POLICY,
    PasswordGenerator,
    PasswordPolicy,
    PasswordPolicyInvalid,
    parse_password_policy,
)
from strongroom_node.policy.rules import DEFAULT_SETTINGS, Policy, PolicySettings
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound, format_multierror
from strongroom_storage.codec import pack, unpack
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import InputRefused
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

__all__ = ["INLINE_CHARACTERS_MAX", "PolicyNotCompiled", "PolicyStore", "StoredPolicy"]

ACL_PREFIX: Final = "sys/policy/acl/"
EXPIRY_PREFIX: Final = "sys/policy/ttl/"
PASSWORD_PREFIX: Final = "sys/policy/password/"

PASSWORD_TEXT_CHARACTERS_MAX: Final = 64 << 10
"""The maximum length of a password policy: 1,000 times the typical length.

The length is limited because the policy may be parsed each time a password is generated.
"""


_CAS_CREATE_ONLY: Final = -1

_MISTAKES_REPORTED_MAX: Final = 20

_EXPIRY_CHECKS_MAX: Final = 64
"""Expiring policies that one write checks. The next write continues after them."""

_EXPIRED_DELETIONS_MAX: Final = 16
"""A write of a policy that expires deletes this many expired ones, so that those do not accumulate."""

_BUILTIN_POLICIES: Final = {name: StoredPolicy(name, text) for name, text in BUILTIN_POLICY_TEXTS.items()}


class PolicyStore:
    """The policies below `sys/policy/`, accessed by name and compiled into ACLs for callers."""

    def __init__(
        self,
        scope: Scope,
        now: Callable[[], float] = time.time,
        budgets: PolicyCacheBudgets | None = None,
        *,
        has_root: bool = True,
        offload: Offload = asyncio.to_thread,
        tenant: str = "",
    ) -> None:
        """Set up the store, which loads policies on demand. `now` returns Unix seconds.

        Without `has_root`, the policy `root` does not exist, so a token that names it gains nothing. `offload` parses
        and compiles large policies. The cached ACLs count against the cache share of `tenant`.
        """
        self._has_root = has_root
        self._now = now
        self._acl_policies = scope.view(ACL_PREFIX)
        self._expiry_cursor = ""
        self._expiries = scope.view(EXPIRY_PREFIX)
        """The expiry of each policy that has one, so that a listing need not read the policies."""
        self._password_policies = scope.view(PASSWORD_PREFIX)
        self._generator = PasswordGenerator(random_bytes)
        self.offload = offload
        get_generation = partial(scope.generation, "policy")
        load_policies = partial(_load_policies, self._acl_policies, now, has_root=has_root)  # no reference cycle
        cache = ACLCache(load_policies, get_generation, now, budgets or PolicyCacheBudgets(), offload, tenant)
        self.get_acl = cache.get_acl
        self.precompile = cache.precompile
        self.bytes_max = cache.bytes_max
        """The limit on the estimated memory of one token's policies."""

    # --- ACL policies ---------------------------------------------------------------------------------

    async def ensure_defaults(self) -> None:
        """Store the built-in `default` policy if none is stored, so that an upgrade does not change its rules."""
        if self._acl_policies.get("default") is None:
            with self._acl_policies.transaction() as tx:
                self.put_in_transaction(tx, "default", DEFAULT_TEXT)
            await tx.commit()

    async def list_names(self) -> list[str]:
        """Return the sorted policy names followed by `root`, omitting internal and expired policies."""
        expired_names = {name async for name in iter_time_sliced(self._expiries.walk()) if self._has_expired(name)}
        names = sorted({*self._acl_policies.walk(), "default"} - INTERNAL_POLICIES - expired_names)
        return [*names, ROOT_POLICY] if self._has_root else names

    def _has_expired(self, name: str) -> bool:
        return 0 < (self._expiries.get_cached(name, float) or 0) <= self._now()

    def exists(self, name: str) -> bool:
        """Return whether a policy with this name exists."""
        return self.read(name) is not None

    def read(self, name: str) -> StoredPolicy | None:
        """Return a policy by its case-insensitive name, unless it has expired. The text of `root` is empty."""
        return _read_policy(self._acl_policies, self._now, name, has_root=self._has_root)

    def get_index(self, name: str) -> int:
        """Return the Raft index of a policy's last change, or 0 if it is not stored."""
        return self._acl_policies.get_modify_index(name.lower())

    async def write(
        self,
        name: str,
        text: str,
        settings: PolicySettings = DEFAULT_SETTINGS,
        cas: int | None = None,
        *,
        kv_mounts: Collection[str] = (),
    ) -> Policy:
        """Create or replace a policy, given in HCL, JSON or base64. See `_check_cas`. Raises BadRequest."""
        policy = await self.validate(name, text, kv_mounts)
        await self._put_policy(name.lower(), decode_policy_text(text), settings, cas)
        return policy

    async def validate(self, name: str, text: str, kv_mounts: Collection[str]) -> Policy:
        """Parse a policy without storing it. Raises BadRequest if a write would reject its name or text.

        `kv_mounts` are the paths of the namespace's KV version 2 mounts.
        """
        if not text:
            raise BadRequest("'policy' parameter not supplied or empty")
        name = name.lower()
        text = decode_policy_text(text)
        try:
            is_small = len(text) <= INLINE_CHARACTERS_MAX
            parse = partial(_parse_new_policy, name, text, self.bytes_max, kv_mounts)
            policy = parse() if is_small else await self.offload(parse)
        except PolicyInvalid as error:
            raise BadRequest(str(error)) from None
        if not name:
            raise BadRequest("policy name missing")
        if name in IMMUTABLE_POLICIES:
            raise BadRequest(f'cannot update "{name}" policy')
        return policy

    async def _put_policy(self, name: str, text: str, settings: PolicySettings, cas: int | None) -> None:
        with self._acl_policies.transaction() as tx:
            current = self._read_in_transaction(tx, name)
            version = 0 if current is None else current.version
            is_required = settings.is_cas_required or (current is not None and current.settings.is_cas_required)
            _check_cas(cas, version, is_required=is_required)
            if settings.expires_at:
                self._delete_expired(tx)
            self.put_in_transaction(tx, name, text, settings, version + 1)
        await tx.commit()

    def _read_in_transaction(self, tx: Transaction, name: str) -> StoredPolicy | None:
        record = tx.get(name)
        stored = None if record is None else _decode_policy(record)
        return None if stored is None or stored.settings.is_expired(self._now()) else stored

    def _delete_expired(self, tx: Transaction) -> None:
        """Delete some expired policies, except `default`, which the built-in text would replace."""
        names = self._expiries.walk("", self._expiry_cursor, _EXPIRY_CHECKS_MAX)
        self._expiry_cursor = names[-1] if len(names) == _EXPIRY_CHECKS_MAX else ""
        for name in islice(filter(self._has_expired, names), _EXPIRED_DELETIONS_MAX):
            if name != "default" and self._read_in_transaction(tx, name) is None:  # a write may be in flight
                self._delete_in_transaction(tx, name)

    def put_in_transaction(
        self, tx: Transaction, name: str, text: str, settings: PolicySettings = DEFAULT_SETTINGS, version: int = 1
    ) -> None:
        """Store a valid policy in the caller's transaction."""
        fields: dict[str, Any] = {"name": name, "text": text, "modified": int(self._now()), "version": version}
        if settings != DEFAULT_SETTINGS:
            fields |= {"expires_at": settings.expires_at, "cas_required": settings.is_cas_required}
        tx.for_view(self._acl_policies).put(name, pack(fields))
        self._index_expiry(tx, name, settings.expires_at)

    def _delete_in_transaction(self, tx: Transaction, name: str) -> None:
        tx.delete(name)
        self._index_expiry(tx, name, 0.0)

    def _index_expiry(self, tx: Transaction, name: str, expires_at: float) -> None:
        index_tx = tx.for_view(self._expiries)
        if expires_at:
            index_tx.put(name, repr(expires_at).encode())
        elif index_tx.get(name) is not None:
            index_tx.delete(name)

    async def delete(self, name: str) -> None:
        """Delete a policy if it exists. Raises BadRequest for built-in policies."""
        name = name.lower()
        if name in IMMUTABLE_POLICIES:
            raise BadRequest(f'cannot delete "{name}" policy')
        if name == "default":
            raise BadRequest("cannot delete default policy")
        with self._acl_policies.transaction() as tx:
            self._delete_in_transaction(tx, name)
        await tx.commit()

    def load_policies(self, names: tuple[str, ...]) -> list[StoredPolicy]:
        """Return the named policies that exist and have not expired, without parsing them."""
        return _load_policies(self._acl_policies, self._now, names, has_root=self._has_root)

    # --- password policies ----------------------------------------------------------------------------

    def list_password_policies(self) -> list[str]:
        """Return the sorted names of the password policies."""
        return self._password_policies.walk()

    def read_password_policy(self, name: str) -> str | None:
        """Return the text of a password policy, or None if it does not exist."""
        decoded = self._password_policies.get_cached(name, _decode_password_policy)
        return None if decoded is None else decoded[0]

    def read_entropy_source(self, name: str) -> str:
        """Return the `entropy_source` that was written with a password policy. It has no effect."""
        record = self._password_policies.get(name)
        return "" if record is None else str(unpack(record).get("entropy_source", ""))

    async def write_password_policy(self, name: str, text: str, entropy_source: str = "") -> None:
        """Create or replace a password policy. Raises BadRequest."""
        with self._password_policies.transaction() as tx:
            policy = self.put_password_policy_in_transaction(tx, name, text, entropy_source)
            if policy.unknown_keys:  # a takeover stores such a policy, because Vault ignores them
                raise BadRequest(format_multierror(policy.describe_unknown_keys()))
        await tx.commit()

    def put_password_policy_in_transaction(
        self, tx: Transaction, name: str, text: str, entropy_source: str
    ) -> PasswordPolicy:
        """Parse a password policy, and store it in the caller's transaction. Raises BadRequest."""
        if not name:
            raise BadRequest(format_multierror("missing policy name"))
        if not text:
            raise BadRequest(format_multierror("missing policy"))
        if len(text) > PASSWORD_TEXT_CHARACTERS_MAX:
            reason = f"a password policy must have at most {PASSWORD_TEXT_CHARACTERS_MAX} characters"
            raise BadRequest(format_multierror(reason))
        text = decode_policy_text(text)
        try:
            policy = parse_password_policy(text)
        except PasswordPolicyInvalid as error:
            raise BadRequest(format_multierror(str(error))) from None
        tx.for_view(self._password_policies).put(name, pack({"text": text, "entropy_source": entropy_source}))
        return policy

    async def delete_password_policy(self, name: str) -> None:
        """Delete a password policy if it exists."""
        with self._password_policies.transaction() as tx:
            tx.delete(name)
        await tx.commit()

    def generate_password(self, name: str) -> str:
        """Generate a password from the named policy, or from the default policy if `name` is empty. Raises NotFound."""
        if not name:
            return self._generator.generate(DEFAULT_POLICY)
        decoded = self._password_policies.get_cached(name, _decode_password_policy)
        if decoded is None:
            raise NotFound(format_multierror("policy does not exist"))
        return self._generator.generate(decoded[1])


def _check_cas(cas: int | None, version: int, *, is_required: bool) -> None:
    """Raise BadRequest unless `cas` permits replacing a version, which is 0 if the policy does not exist."""
    if cas is None:
        if is_required:
            raise BadRequest("check-and-set parameter required for this call")
    elif cas == _CAS_CREATE_ONLY:
        if version:
            raise BadRequest("check-and-set parameter set to -1 on existing entry")
    elif cas != version:
        raise BadRequest(f"check-and-set parameter {cas} did not match the current version {version}")


def _parse_new_policy(name: str, text: str, bytes_max: int, kv_mounts: Collection[str]) -> Policy:
    """Parse a new policy. Raises PolicyInvalid, or BadRequest if the policy exceeds a limit or has a mistake."""
    policy = parse_policy(name, text)
    if reason := policy.limit_violation or PolicySet((policy,), bytes_max).limit_violation:
        raise BadRequest(f"the policy is too large: {reason}")
    if mistakes := list_policy_mistakes(policy, kv_mounts):
        raise BadRequest(format_multierror(*mistakes[:_MISTAKES_REPORTED_MAX]))
    return policy


def _read_policy(view: StorageView, now: Callable[[], float], name: str, *, has_root: bool) -> StoredPolicy | None:
    name = name.lower()
    if name in IMMUTABLE_POLICIES:
        return _BUILTIN_POLICIES[name] if has_root or name != ROOT_POLICY else None
    stored = view.get_cached(name, _decode_policy)
    if stored is None:
        return _BUILTIN_POLICIES.get(name)
    return None if stored.settings.is_expired(now()) else stored


def _load_policies(
    view: StorageView, now: Callable[[], float], names: tuple[str, ...], *, has_root: bool
) -> list[StoredPolicy]:
    policies = []
    for name in dict.fromkeys(names):
        with suppress(InputRefused):  # a name that storage rejects is an unknown policy
            if (stored := _read_policy(view, now, name, has_root=has_root)) is not None:
                policies.append(stored)
    return policies


def _decode_policy(record: bytes) -> StoredPolicy:
    """Decode a stored policy without parsing its text.

    An invalid policy causes an error when it is used. Skipping it here would silently drop its deny rules.
    """
    fields: dict[str, Any] = unpack(record)
    settings = PolicySettings(fields.get("expires_at", 0.0), fields.get("cas_required", False))
    return StoredPolicy(fields["name"], fields["text"], settings, fields.get("version", 1))


def _decode_password_policy(record: bytes) -> tuple[str, PasswordPolicy]:
    text: str = unpack(record)["text"]
    return text, parse_password_policy(text)
