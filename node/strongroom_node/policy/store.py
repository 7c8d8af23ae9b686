"""Policy storage and the cache of compiled ACLs."""

import asyncio
import time
from collections.abc import Callable, Iterable
from typing import Any, Final, TypeVar

from strongroom_node.policy.acl import ACL, ROOT_POLICY, PolicySet
from strongroom_node.policy.builtin import BUILTIN_TEXTS, DEFAULT_TEXT, IMMUTABLE, INTERNAL
from strongroom_node.policy.parse import PolicyInvalid, decode_text, parse_policy
from strongroom_node.policy.password import (
    DEFAULT_POLICY,
    PasswordGenerator,
    PasswordPolicy,
    PasswordPolicyInvalid,
    parse_password_policy,
)
from strongroom_node.policy.rules import Policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.cache_budget import CacheBudget
from strongroom_node.sdk.errors import BadRequest, NotFound, format_multierror
from strongroom_storage.codec import pack, unpack
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import InputRefused
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction

T = TypeVar("T")

POLICY_SETS_MAX: Final = 4096
"""Maximum number of distinct lists of policy names whose compiled rules are cached."""
COMPILED_MAX: Final = 16_384
"""Maximum number of cached per-caller ACLs. Each takes about 2 KiB with the default policy."""
INLINE_CHARACTERS_MAX: Final = 16 << 10
"""Longer policies are parsed on a thread. A 57-character rule takes 20 us, so the event loop blocks for up to 6 ms."""
PASSWORD_TEXT_CHARACTERS_MAX: Final = 64 << 10
"""About a thousand times the size of a typical password policy, which may be parsed again for each password."""


class PolicyNotCompiled(Exception):
    """Large policies must first be compiled with `PolicyStore.precompile`."""


class StoredPolicy:
    """A stored policy text. Its rules are parsed on first use and then cached."""

    __slots__ = ("name", "policy", "text")

    def __init__(self, name: str, text: str) -> None:
        self.name = name
        self.text = text
        self.policy: Policy | None = None

    def parse(self) -> Policy:
        """Return the parsed policy. Raises PolicyInvalid if another version with a different syntax wrote it."""
        if self.policy is None:
            self.policy = parse_policy(self.name, self.text)
        return self.policy


_BUILTIN: Final = {name: StoredPolicy(name, text) for name, text in BUILTIN_TEXTS.items()}


class PolicyCacheBudgets:
    """The limits of the compiled policies of all namespaces together."""

    def __init__(self) -> None:
        self.policy_sets = CacheBudget(POLICY_SETS_MAX)
        self.compiled = CacheBudget(COMPILED_MAX)


class PolicyStore:
    """The policies below `sys/policy/`, accessed by name and compiled into ACLs for callers."""

    def __init__(
        self,
        scope: Scope,
        now: Callable[[], float] = time.time,
        budgets: PolicyCacheBudgets | None = None,
        *,
        has_root: bool = True,
    ) -> None:
        """Set up the store, which loads policies on demand. `now` returns Unix seconds.

        Without `has_root`, the policy `root` does not exist, so a token that names it gains nothing.
        """
        self._scope = scope
        self._budgets = budgets or PolicyCacheBudgets()
        self._has_root = has_root
        self._now = now
        self._view = scope.view("sys/policy/acl/")
        self._passwords = scope.view("sys/policy/password/")
        self._generator = PasswordGenerator(random_bytes)
        self._policy_sets: dict[tuple[str, ...], PolicySet] = {}
        self._compiled: dict[tuple[tuple[str, ...], str], tuple[PolicySet, IdentityContext | None, ACL]] = {}
        self._compile_lock = asyncio.Lock()

    # --- ACL policies ---------------------------------------------------------------------------------

    async def ensure_defaults(self) -> None:
        """Write the default policy if it was never written, so that a later version does not change it."""
        if self._view.get("default") is None:
            await self._put_policy("default", DEFAULT_TEXT)

    def list_names(self) -> list[str]:
        """Return the sorted policy names followed by `root`, omitting internal policies."""
        names = sorted({*self._view.walk(), "default"} - INTERNAL)
        return [*names, ROOT_POLICY] if self._has_root else names

    def exists(self, name: str) -> bool:
        """Return whether a policy with this name exists."""
        return self.read(name) is not None

    def read(self, name: str) -> StoredPolicy | None:
        """Return a policy by its case-insensitive name. The text of `root` is empty."""
        name = name.lower()
        if name in IMMUTABLE:
            return _BUILTIN[name] if self._has_root or name != ROOT_POLICY else None
        return self._view.get_checked(name, _decode_policy) or _BUILTIN.get(name)

    def get_index(self, name: str) -> int:
        """Return the index of a policy's last change, or 0 if it is not stored."""
        return self._view.index_of(name.lower())

    async def write(self, name: str, text: str) -> Policy:
        """Create or replace a policy, given in HCL, JSON or base64. Raises BadRequest."""
        if not text:
            raise BadRequest("'policy' parameter not supplied or empty")
        name = name.lower()
        text = decode_text(text)
        try:
            policy = await _offload_if_large(len(text), parse_policy, name, text)
        except PolicyInvalid as error:
            raise BadRequest(str(error)) from None
        if not name:
            raise BadRequest("policy name missing")
        if name in IMMUTABLE:
            raise BadRequest(f'cannot update "{name}" policy')
        await self._put_policy(name, text)
        return policy

    async def _put_policy(self, name: str, text: str) -> None:
        with self._view.transaction() as tx:
            self.put_in(tx, name, text)
        await tx.commit()

    def put_in(self, tx: Transaction, name: str, text: str) -> None:
        """Store a valid policy in the caller's transaction."""
        tx.at(self._view).put(name, pack({"name": name, "text": text, "modified": int(self._now())}))

    async def delete(self, name: str) -> None:
        """Delete a policy if it exists. Raises BadRequest for built-in policies."""
        name = name.lower()
        if name in IMMUTABLE:
            raise BadRequest(f'cannot delete "{name}" policy')
        if name == "default":
            raise BadRequest("cannot delete default policy")
        with self._view.transaction() as tx:
            tx.delete(name)
        await tx.commit()

    # --- compiled -------------------------------------------------------------------------------------

    def get_acl(self, names: tuple[str, ...], identity: IdentityContext | None = None, *, inline: bool = True) -> ACL:
        """Return the ACL for a caller's policies and identity. Unknown policy names grant nothing.

        The ACL is cached until the policies change or, with templates, the identity changes. If `inline` is false,
        raises PolicyNotCompiled instead of compiling large policies inline.
        """
        policy_set = self._load_policy_set(names, inline=inline)
        if not policy_set.templated:
            identity = None
        key = (names, "" if identity is None else identity.id)
        cached = self._compiled.get(key)
        if cached is not None and cached[0] is policy_set and (cached[1] is identity or cached[1] == identity):
            acl = cached[2]
            if not acl.expires or self._now() < acl.expires:
                return acl
        if not inline:
            _reject_large_inline_compile(policy_set.policies)
        acl = policy_set.compile_acl(identity, self._now())
        self._budgets.compiled.put(self._compiled, key, (policy_set, identity, acl))
        return acl

    async def precompile(self, names: tuple[str, ...], identity: IdentityContext | None = None) -> None:
        """Compile on a thread after `get_acl` raised PolicyNotCompiled. Concurrent callers share the cached result."""
        async with self._compile_lock:
            try:
                self.get_acl(names, identity, inline=False)
            except PolicyNotCompiled:
                generation, records, cached = (
                    self._scope.generation("policy"),
                    self.load_policies(names),
                    self._policy_sets.get(names),
                )
                policy_set, acl = await asyncio.to_thread(
                    _compile_policy_set, records, generation, cached, identity, self._now()
                )
                self._budgets.policy_sets.put(self._policy_sets, names, policy_set)
                identity = identity if policy_set.templated else None
                key = (names, "" if identity is None else identity.id)
                self._budgets.compiled.put(self._compiled, key, (policy_set, identity, acl))

    def _load_policy_set(self, names: tuple[str, ...], *, inline: bool) -> PolicySet:
        generation = self._scope.generation("policy")
        policy_set = self._policy_sets.get(names)
        if policy_set is not None and policy_set.generation == generation:
            return policy_set
        records = self.load_policies(names)
        if policy_set is not None and _is_policy_set_current(policy_set, records):
            policy_set.generation = generation
            return policy_set
        if not inline:
            _reject_large_inline_compile(records)
        policy_set = PolicySet(tuple(stored.parse() for stored in records), generation)
        self._budgets.policy_sets.put(self._policy_sets, names, policy_set)
        return policy_set

    def load_policies(self, names: tuple[str, ...]) -> list[StoredPolicy]:
        """Return the named policies that exist, without parsing them."""
        return [stored for name in dict.fromkeys(names) if (stored := self._load_policy(name)) is not None]

    def _load_policy(self, name: str) -> StoredPolicy | None:
        """Return a policy that a token names. A name that storage rejects is treated as an unknown policy."""
        try:
            return self.read(name)
        except InputRefused:
            return None

    # --- password policies ----------------------------------------------------------------------------

    def list_password_policies(self) -> list[str]:
        """Return the sorted names of the password policies."""
        return self._passwords.walk()

    def read_password_policy(self, name: str) -> str | None:
        """Return the text of a password policy, or None if it does not exist."""
        records = self._passwords.get_checked(name, _decode_password_policy)
        return None if records is None else records[0]

    async def write_password_policy(self, name: str, text: str) -> None:
        """Create or replace a password policy. Raises BadRequest."""
        if not name:
            raise BadRequest(format_multierror("missing policy name"))
        if not text:
            raise BadRequest(format_multierror("missing policy"))
        if len(text) > PASSWORD_TEXT_CHARACTERS_MAX:
            reason = f"a password policy has at most {PASSWORD_TEXT_CHARACTERS_MAX} characters"
            raise BadRequest(format_multierror(reason))
        text = decode_text(text)
        try:
            parse_password_policy(text)
        except PasswordPolicyInvalid as error:
            raise BadRequest(format_multierror(str(error))) from None
        with self._passwords.transaction() as tx:
            tx.put(name, pack({"text": text}))
        await tx.commit()

    async def delete_password_policy(self, name: str) -> None:
        """Delete a password policy if it exists."""
        with self._passwords.transaction() as tx:
            tx.delete(name)
        await tx.commit()

    def generate_password(self, name: str) -> str:
        """Generate a password from the named policy, or from the default policy if `name` is empty. Raises NotFound."""
        if not name:
            return self._generator.generate(DEFAULT_POLICY)
        records = self._passwords.get_checked(name, _decode_password_policy)
        if records is None:
            raise NotFound(format_multierror("policy does not exist"))
        return self._generator.generate(records[1])


def _decode_policy(record: bytes) -> StoredPolicy:
    """Decode a stored policy without parsing it. An invalid policy fails on use, so its deny rules are never lost."""
    fields: dict[str, Any] = unpack(record)
    return StoredPolicy(fields["name"], fields["text"])


async def _offload_if_large(size: int, work: Callable[..., T], *args: Any) -> T:
    """Run `work` inline, or on a thread if its input of `size` characters is large."""
    return work(*args) if size <= INLINE_CHARACTERS_MAX else await asyncio.to_thread(work, *args)


def _reject_large_inline_compile(policies: Iterable[Policy | StoredPolicy]) -> None:
    if sum(len(policy.text) for policy in policies) > INLINE_CHARACTERS_MAX:
        raise PolicyNotCompiled


def _compile_policy_set(
    records: list[StoredPolicy], generation: int, cached: PolicySet | None, identity: IdentityContext | None, now: float
) -> tuple[PolicySet, ACL]:
    """Compile stored policies, reusing the `cached` policy set if they are unchanged."""
    if cached is None or not _is_policy_set_current(cached, records):
        cached = PolicySet(tuple(stored.parse() for stored in records), generation)
    return cached, cached.compile_acl(identity if cached.templated else None, now)


def _decode_password_policy(record: bytes) -> tuple[str, PasswordPolicy]:
    text: str = unpack(record)["text"]
    return text, parse_password_policy(text)


def _is_policy_set_current(policy_set: PolicySet, records: list[StoredPolicy]) -> bool:
    """Compare policies by identity: the view returns the same object while a record is unchanged."""
    policies = policy_set.policies
    return len(policies) == len(records) and all(
        one is other.policy for one, other in zip(policies, records, strict=True)
    )
