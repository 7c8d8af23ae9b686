"""A mount of the engine: its clients of the CAs, and the check of a role for one identity."""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca import names
from strongroom_node.engines.pki_external_ca.records import (
    ACCOUNTS,
    ACCOUNTS_MAX,
    ROLES,
    STAGED_KEYS,
    Account,
    KeyVersion,
    Role,
    StagedKey,
)
from strongroom_node.sdk.acme.client import ACMEClient
from strongroom_node.sdk.acme.errors import ACMERejected
from strongroom_node.sdk.acme.keys import AccountKey, decode_key, get_key_type
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.web import create_tls_context
from strongroom_node.sdk.web.engine import WebEngine
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

STAGED_KEY_TTL_SECONDS: Final = 3600.0
"""Far longer than a request can be in flight."""


def find_role(source: StorageView | Transaction, name: str, role_id: str) -> Role | None:
    """Return the role of an order or a series, or None if it was deleted, even if its name is in use again."""
    role = ROLES.get(source, name)
    return role if role is not None and role.id == role_id else None


def get_entity_id(request: Request) -> str:
    """Return the caller's entity ID, or ""."""
    return "" if request.auth is None else request.auth.entity_id


class ExternalCAEngine(WebEngine):
    """One mount. Only the active node talks to CAs."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self.account_lock = asyncio.Lock()
        """Serializes the changes of accounts, each of which involves both the CA and the store."""
        self._clients: dict[str, tuple[Account, ACMEClient]] = {}

    def require_account(self, name: str) -> Account:
        """Return an account. Raises BadRequest."""
        if (account := ACCOUNTS.get(self.view, name)) is None:
            raise BadRequest(f'ACME account "{name}" does not exist')
        return account

    def require_role(self, request: Request) -> Role:
        """Return the role that a request names. Raises BadRequest."""
        if (role := ROLES.find(self, request)) is None:
            raise BadRequest(f'role "{request.fields["name"]}" does not exist')
        return role

    def find_violation(self, role: Role, identifiers: Sequence[str], entity_id: str) -> str:
        """Explain why a role forbids one of these names for an entity, or return "".

        A template has no value for a disabled entity. Nor has it if its value contains `*`, with which callers who
        choose their own names would widen a glob.
        """
        entity = self.system.entity_info(entity_id) if any(map(names.is_template, role.allowed_domains)) else None
        active_entity_id = "" if entity is None or entity["disabled"] else entity_id
        fill_template = partial(self.system.fill_template, entity_id=active_entity_id, refused="*")
        return names.find_violation(role, identifiers, fill_template)

    def create_client(self, directory_url: str, trusted_ca: str, key: bytes, account_url: str = "") -> ACMEClient:
        """Create a client for an account's key. Raises ValueError if `trusted_ca` is invalid."""
        return ACMEClient(
            directory_url,
            AccountKey(decode_key(key)),
            account_url=account_url,
            tls=create_tls_context(trusted_ca) if trusted_ca else None,
            web_client=self.web_client,
        )

    async def open_client(self, name: str) -> tuple[Account, ACMEClient]:
        """Return an account and its client, after completing an interrupted key rotation. Raises RequestError."""
        if STAGED_KEYS.get(self.view, name) is not None:
            async with self.account_lock:
                await self.settle_rotation(name)
        return await self.load_client(name)

    async def load_client(self, name: str) -> tuple[Account, ACMEClient]:
        """Return an account as it is stored, and its cached client. Raises BadRequest."""
        account = self.require_account(name)
        cached = self._clients.get(name)
        if cached is None or cached[0] != account:
            arguments = account.directory_url, account.trusted_ca, account.key, account.url
            cached = self._clients[name] = account, await self.system.run_blocking(self.create_client, *arguments)
        return cached

    def evict_client(self, name: str) -> None:
        """Drop the client of a deleted account."""
        self._clients.pop(name, None)

    async def settle_rotation(self, name: str) -> None:
        """Adopt an account's staged key if the CA has accepted it. The caller holds `account_lock`.

        Otherwise the key stays staged for a while, because the request that carried it may still arrive.
        """
        account = self.require_account(name)
        if (staged := STAGED_KEYS.get(self.view, name)) is None:
            return
        client = await self.system.run_blocking(
            self.create_client, account.directory_url, account.trusted_ca, staged.key
        )
        try:
            is_accepted = await client.find_account() is not None
        except ACMERejected:  # Let's Encrypt rejects a key of an unsupported type before it looks it up
            is_accepted = False
        if is_accepted:
            await self.adopt_key(name, staged.key)
        elif self.system.now() >= staged.created + STAGED_KEY_TTL_SECONDS:
            await self.stage_key(name, None)

    async def stage_key(self, name: str, staged: StagedKey | None) -> None:
        """Store or delete an account's staged key, and delete those of abandoned attempts to create an account."""
        with self.view.transaction() as tx:
            attempt_count = 0
            for other_name, other in STAGED_KEYS.all(tx).items():
                if other_name == name or ACCOUNTS.get(tx, other_name) is not None:
                    continue
                if self.system.now() >= other.created + STAGED_KEY_TTL_SECONDS:
                    STAGED_KEYS.put(tx, other_name, other, None)
                else:
                    attempt_count += 1
            if attempt_count >= ACCOUNTS_MAX and ACCOUNTS.get(tx, name) is None:
                raise BadRequest(f"the outcome of {ACCOUNTS_MAX} attempts to create accounts is unknown: wait an hour")
            STAGED_KEYS.put(tx, name, None, staged)
        await tx.commit()

    async def adopt_key(self, name: str, key: bytes) -> None:
        """Make the staged key an account's current one."""
        now = self.system.now()
        version = KeyVersion(get_key_type(decode_key(key)), now)
        with self.view.transaction() as tx:
            account = ACCOUNTS.get(tx, name)
            if account is not None and account.key != key:
                versions = (*account.key_versions, version)
                ACCOUNTS.put(tx, name, account, replace(account, key=key, key_versions=versions, updated=now))
            STAGED_KEYS.put(tx, name, None, None)
        await tx.commit()
