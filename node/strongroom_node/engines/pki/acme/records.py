"""The ACME records below `acme/`: accounts, orders, authorizations, external account bindings and used nonces."""

import math
import re
from typing import Final

import msgspec

from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.sdk.records import Records
from strongroom_storage.transaction import Transaction

PREFIX: Final = "acme/"
DELETION_INDEX: Final = "acme/due/"
"""Index of scheduled deletions, ordered by time: `acme/due/<seconds, 10 hexadecimal digits>/<path below acme/>`."""
THUMBPRINT_INDEX: Final = "acme/owner/"
"""Index of accounts by key: `acme/owner/<thumbprint>/<directory>`. Slashes in the directory become `:`."""
OPEN_ORDER_INDEX: Final = "acme/open/"
"""`acme/open/<account>/<order>`: orders that have no certificate yet."""
UNUSED_ACCOUNT_TTL_SECONDS: Final = 30 * 24 * 3600
"""How long an account is retained if it has no external account binding (EAB) and never obtained a certificate.

Such accounts must expire because any client can create them.
"""
DELETIONS_PER_TRANSACTION_MAX: Final = 1000
"""Records deleted per transaction."""
ACCOUNTS_PER_TRANSACTION_MAX: Final = 200
"""Accounts scanned per transaction."""

MAX_TTL_DEFAULT_SECONDS: Final = 90 * 24 * 3600
"""Default for the maximum TTL of ACME certificates, as in Vault."""

EAB_POLICIES: Final = ("not-required", "new-account-required", "always-required")

_ID: Final = re.compile("[0-9A-Za-z-]{1,64}")


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings of `config/acme`."""

    enabled: bool = False
    default_directory_policy: str = "sign-verbatim"
    allowed_issuers: tuple[str, ...] = ("*",)
    allowed_roles: tuple[str, ...] = ("*",)
    allow_role_ext_key_usage: bool = False
    eab_policy: str = "not-required"
    dns_resolver: str = ""
    validation_cidrs: tuple[str, ...] = ()
    max_ttl: int = 0
    challenge_permitted_ip_ranges: tuple[str, ...] = ()
    challenge_excluded_ip_ranges: tuple[str, ...] = ()

    @property
    def effective_max_ttl(self) -> int:
        """Return the maximum validity of a certificate, in seconds."""
        return self.max_ttl or MAX_TTL_DEFAULT_SECONDS


class ACMEAccount(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An ACME account: a key registered at one directory. `key` is its JWK."""

    key: dict[str, str]
    thumbprint: str
    directory: str
    created: int
    status: str = "valid"
    contact: tuple[str, ...] = ()
    eab_id: str = msgspec.field(name="binding", default="")
    """The ID of the external account binding (EAB) that the account was registered with, if any."""
    last_not_after: int = msgspec.field(name="until", default=0)
    """The latest expiry of its certificates; 0 if it has none, or if an earlier release wrote the record."""
    revoked_at: int = msgspec.field(name="revoked", default=0)
    """When an operator revoked the account; 0 if it is not revoked."""
    assumed_not_after: int = 0
    """The certificate expiry that tidy assumes if `last_not_after` is 0. It does not imply that one was issued."""


class ExternalAccountBinding(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An external account binding (EAB): a single-use secret, valid at one directory, that an operator issued."""

    secret: bytes
    directory: str
    created: int

    def __repr__(self) -> str:
        """Omit the secret."""
        return f"<Binding {self.directory}>"


class Identifier(msgspec.Struct, frozen=True):
    """An ACME identifier: the type, `dns` or `ip`, and the host name or IP address."""

    type: str
    value: str


class Order(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An ACME order. `serial` is the serial number of its certificate, once that is issued."""

    identifiers: tuple[Identifier, ...]
    authorizations: tuple[str, ...]
    expires: int
    not_before: str = ""
    not_after: str = ""
    serial: str = ""
    quota_name: str = msgspec.field(name="quota", default="")
    """The name of the quota that counts the order's authorizations, if any."""


class Authorization(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An account's authorization for an identifier. `error` is the problem document of a failed challenge."""

    account: str
    identifier: Identifier
    token: str
    expires: int
    is_wildcard: bool = False
    status: str = "pending"
    attempted_challenge: str = msgspec.field(name="tried", default="")
    validated: int = 0
    error: dict[str, str | int] = {}


CONFIG: Final = Records("config/acme", Config)
ACCOUNTS: Final = Records("acme/account/", ACMEAccount)
EXTERNAL_ACCOUNT_BINDINGS: Final = Records("acme/binding/", ExternalAccountBinding)
AUTHORIZATIONS: Final = Records("acme/authorization/", Authorization)
ORDERS: Final = Records("acme/order/", Order)
"""Keyed by `<account>/<order>`."""


def is_valid_id(text: str) -> bool:
    """Return whether text can identify an account or an EAB. Generated IDs are alphanumeric; Vault's are UUIDs."""
    return _ID.fullmatch(text) is not None


def load_acme_config(engine: PKIEngine) -> Config:
    """Return the ACME configuration."""
    return CONFIG.get(engine.view) or Config()


def track_open_order(tx: Transaction, order_key: str, expires: int) -> None:
    """Add an order, given as `<account>/<order>`, to its account's index of open orders until it expires."""
    tx.put(OPEN_ORDER_INDEX + order_key, b"")
    schedule_deletion(tx, f"open/{order_key}", expires)


def untrack_open_order(tx: Transaction, order_key: str, expires: int) -> None:
    """Stop counting an order as open, undoing `track_open_order`."""
    tx.delete(OPEN_ORDER_INDEX + order_key)
    cancel_deletion(tx, f"open/{order_key}", expires)


def build_thumbprint_index_key(thumbprint: str, directory: str) -> str:
    """Return the index key that maps a key thumbprint at a directory to its account."""
    return f"{THUMBPRINT_INDEX}{thumbprint}/{directory.replace('/', ':')}"


def schedule_deletion(tx: Transaction, path: str, expires: int) -> None:
    """Schedule a record for deletion at `expires`. `path` is relative to `acme/`."""
    tx.put(f"{DELETION_INDEX}{expires:010x}/{path}", b"")


def cancel_deletion(tx: Transaction, path: str, expires: int) -> None:
    """Cancel a deletion that `schedule_deletion` scheduled."""
    tx.delete(f"{DELETION_INDEX}{expires:010x}/{path}")


def delete_expired_accounts(
    tx: Transaction, after: str, now: int, safety_buffer: int, max_ttl: int
) -> tuple[list[str], int]:
    """Delete one page of accounts whose last certificate expired more than `safety_buffer` seconds ago.

    Returns the account IDs scanned and the number deleted. An account without a recorded expiry may have a certificate
    from an earlier release, so its `assumed_not_after` is set to `now` plus `max_ttl`, the maximum certificate TTL.
    """
    account_ids, removed = tx.walk(ACCOUNTS.prefix.rstrip("/"), after, ACCOUNTS_PER_TRANSACTION_MAX), 0
    for account_id in account_ids:
        account = ACCOUNTS.get(tx, account_id)
        if account is None:
            continue
        not_after = max(account.last_not_after, account.assumed_not_after)
        if not not_after:
            ACCOUNTS.put(tx, account_id, account, msgspec.structs.replace(account, assumed_not_after=now + max_ttl))
        elif not_after + safety_buffer < now:
            tx.delete(build_thumbprint_index_key(account.thumbprint, account.directory))
            ACCOUNTS.put(tx, account_id, account, None)
            removed += 1
    return account_ids, removed


async def delete_due_records(engine: PKIEngine) -> float:
    """Delete expired orders, authorizations and nonces, and unused accounts. Return the next expiry."""
    cutoff_key, has_more = f"{engine.now():010x}", True
    while has_more:
        with engine.view.transaction() as tx:
            keys = [
                key
                for key in tx.walk(DELETION_INDEX.rstrip("/"), limit=DELETIONS_PER_TRANSACTION_MAX)
                if key < cutoff_key
            ]
            for key in keys:
                path = PREFIX + key.partition("/")[2]
                if path.startswith(ACCOUNTS.prefix) and (account := ACCOUNTS.get(tx, path[len(ACCOUNTS.prefix) :])):
                    tx.delete(build_thumbprint_index_key(account.thumbprint, account.directory))
                tx.delete(DELETION_INDEX + key)
                tx.delete(path)
        await tx.commit()
        has_more = len(keys) == DELETIONS_PER_TRANSACTION_MAX
    return min((int(first[:10], 16) + 1 for first in engine.view.walk(DELETION_INDEX, limit=1)), default=math.inf)
