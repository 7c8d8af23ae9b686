"""What ACME stores below `acme/`: accounts, orders, authorizations, bindings and used nonces."""

from typing import Final

import msgspec

from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.sdk.records import Records
from strongroom_storage.transaction import Transaction

FOLDER: Final = "acme/"
DUE: Final = "acme/due/"
"""`acme/due/<seconds, 10 hexadecimal digits>/<path below acme/>`: what is removed by time, in its order."""
OWNERS: Final = "acme/owner/"
"""`acme/owner/<thumbprint>/<directory>`: the account of a key. Slashes of the directory are written as `:`."""
OPEN: Final = "acme/open/"
"""`acme/open/<account>/<order>`: orders that have no certificate yet."""
UNUSED_SECONDS: Final = 30 * 24 * 3600
"""How long an account is kept that has no binding and never got a certificate: anybody may make one."""
DUE_MAX: Final = 1000
"""Records that one transaction removes."""
ACCOUNTS_MAX: Final = 200
"""Accounts that one transaction looks at."""

MAX_TTL_DEFAULT_SECONDS: Final = 90 * 24 * 3600
"""As in Vault."""

EAB_POLICIES: Final = ("not-required", "new-account-required", "always-required")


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
        """The longest validity of a certificate, in seconds."""
        return self.max_ttl or MAX_TTL_DEFAULT_SECONDS


class Account(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Who asks: a key, at one directory. `key` is its JWK."""

    key: dict[str, str]
    thumbprint: str
    directory: str
    created: int
    status: str = "valid"
    contact: tuple[str, ...] = ()
    binding: str = ""
    until: int = 0
    """The end of its last certificate; 0 if there was none, or it is from a version that did not write this."""
    revoked: int = 0
    """When an operator revoked the account; 0 if it is not revoked."""


class Binding(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A secret with which an account shows that an operator knows who it is; good once, at one directory."""

    secret: bytes
    directory: str
    created: int

    def __repr__(self) -> str:
        """Without the secret."""
        return f"<Binding {self.directory}>"


class Identifier(msgspec.Struct, frozen=True):
    """A host name or an address: `dns` or `ip`, and its value."""

    type: str
    value: str


class Order(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A wish for a certificate. `serial` is that of the certificate, once there is one."""

    identifiers: tuple[Identifier, ...]
    authorizations: tuple[str, ...]
    expires: int
    not_before: str = ""
    not_after: str = ""
    serial: str = ""
    quota: str = ""
    """The name of the quota that counts the order's authorizations, if any."""


class Authorization(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Whether an account has shown that a name is its own. `error` is the problem of the challenge that failed."""

    account: str
    identifier: Identifier
    token: str
    expires: int
    is_wildcard: bool = False
    status: str = "pending"
    tried: str = ""
    validated: int = 0
    error: dict[str, str | int] = {}


CONFIG: Final = Records("config/acme", Config)
ACCOUNTS: Final = Records("acme/account/", Account)
BINDINGS: Final = Records("acme/binding/", Binding)
AUTHORIZATIONS: Final = Records("acme/authorization/", Authorization)
ORDERS: Final = Records("acme/order/", Order)
"""By `<account>/<order>`."""


def config_of(engine: PKIEngine) -> Config:
    """The settings."""
    return CONFIG.get(engine.view) or Config()


def note_open(tx: Transaction, order: str, expires: int) -> None:
    """Count an order, given as `<account>/<order>`, among the open ones of its account until it expires."""
    tx.put(OPEN + order, b"")
    remember_until(tx, f"open/{order}", expires)


def note_done(tx: Transaction, order: str, expires: int) -> None:
    """Take back such a note."""
    tx.delete(OPEN + order)
    keep(tx, f"open/{order}", expires)


def owner_key(thumbprint: str, directory: str) -> str:
    """Where the account of a key at a directory is noted."""
    return f"{OWNERS}{thumbprint}/{directory.replace('/', ':')}"


def remember_until(tx: Transaction, path: str, expires: int) -> None:
    """Note when a record may go; `path` is below `acme/`."""
    tx.put(f"{DUE}{expires:010x}/{path}", b"")


def keep(tx: Transaction, path: str, expires: int) -> None:
    """Take back such a note."""
    tx.delete(f"{DUE}{expires:010x}/{path}")


def remove_ended(tx: Transaction, after: str, now: int, buffer: int, life: int) -> tuple[list[str], int]:
    """Remove accounts whose last certificate ended `buffer` seconds ago: the names looked at, and how many went.

    Where it is not known when that was, it could be as late as `life` from now, the longest that certificates last.
    """
    names, removed = tx.walk(ACCOUNTS.folder.rstrip("/"), after, ACCOUNTS_MAX), 0
    for name in names:
        account = ACCOUNTS.get(tx, name)
        if account is None:
            continue
        if not account.until:
            ACCOUNTS.put(tx, name, account, msgspec.structs.replace(account, until=now + life))
        elif account.until + buffer < now:
            tx.delete(owner_key(account.thumbprint, account.directory))
            ACCOUNTS.put(tx, name, account, None)
            removed += 1
    return names, removed


async def remove_due(engine: PKIEngine) -> None:
    """Remove orders, authorizations and nonces that are over, and accounts that came to nothing."""
    last, is_more = f"{engine.now():010x}", True
    while is_more:
        with engine.view.transaction() as tx:
            keys = [key for key in tx.walk(DUE.rstrip("/"), limit=DUE_MAX) if key < last]
            for key in keys:
                path = FOLDER + key.partition("/")[2]
                if path.startswith(ACCOUNTS.folder) and (account := ACCOUNTS.get(tx, path[len(ACCOUNTS.folder) :])):
                    tx.delete(owner_key(account.thumbprint, account.directory))
                tx.delete(DUE + key)
                tx.delete(path)
        await tx.commit()
        is_more = len(keys) == DUE_MAX
