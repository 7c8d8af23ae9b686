"""The stored records of a mount. All times are Unix seconds, and keys and certificates are DER.

| Key | Content |
|---|---|
| `account/<name>`, `role/<name>`, `dns/<type>/<name>` | Configuration |
| `staged-key/<account>` | An account key that the CA may or may not have accepted |
| `order/<ID>` | An order, with its key and certificate |
| `open/<role ID>/<order ID>`, `serial/<hex>` | Indexes of the unfinished orders, and of the certificates |
| `series/<role ID>/<hash of the names>` | The certificates of one set of names, and the state of their renewal |
| `name-delay/<hash of a name>` | The delay after a renewal with that name has started, until one succeeds |
| `fetch/<role ID>/<hash of the names>` | The certificate of those names that callers fetch, and that nothing renews |
| `revocation/<order ID>` | A revocation whose order is gone, until the certificate expires. Only a restore reads it |
"""

import hashlib
from collections.abc import Iterable
from enum import Enum
from typing import Final

import msgspec

from strongroom_node.sdk.acme.limits import Delay
from strongroom_node.sdk.acme.renewal_info import RenewalAdvice
from strongroom_node.sdk.records import Records

DNS_01: Final = "dns-01"
CHALLENGE_TYPES: Final = ("http-01", DNS_01, "tls-alpn-01")
CHALLENGE_PREFIX: Final = "_acme-challenge."
OPEN_INDEX: Final = "open/"
SERIAL_INDEX: Final = "serial/"

ACCOUNTS_MAX: Final = 100
"""Maximum accounts of a mount. One account can order for any number of roles."""
ROLES_MAX: Final = 1000
"""Maximum roles of a mount. Deleting an account reads all of them in one transaction."""


class KeyVersion(msgspec.Struct, frozen=True):
    """The description of one of an account's keys. Its position in the list is its version."""

    key_type: str
    created: float


class Account(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An account at a CA. `key` is the last of `key_versions`."""

    directory_url: str
    url: str
    key: bytes
    key_versions: tuple[KeyVersion, ...]
    email_contacts: tuple[str, ...] = ()
    trusted_ca: str = ""
    created: float
    updated: float

    def __repr__(self) -> str:
        """Omit the key."""
        return f"<Account {self.url}>"


class StagedKey(msgspec.Struct, frozen=True):
    """A key that is stored before the CA sees it, so that a lost response cannot lose the account."""

    directory_url: str
    key: bytes
    created: float

    def __repr__(self) -> str:
        """Omit the key."""
        return "<StagedKey>"


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What may be ordered. `id` keeps the orders of a deleted role from a new one of the same name."""

    id: str
    acme_account_name: str = ""
    allowed_domains: tuple[str, ...] = ()
    allowed_domain_options: tuple[str, ...] = ()
    allowed_challenge_types: tuple[str, ...] = CHALLENGE_TYPES
    csr_generate_key_type: str = "ec-256"
    csr_identifier_population: str = "cn_first"
    auto_renew: bool = False
    created: float
    updated: float = 0.0


class Status(Enum):
    """The status of an order, with Vault's names."""

    NEW = "new"
    SUBMITTED = "submitted"
    PUBLISHING = "vault-challenge-fulfillment"
    PROPAGATING = "vault-challenge-propagating"
    AWAITING_CALLER = "awaiting-challenge-fulfillment"
    NOTIFYING = "notify-acme-server-challenges-completed"
    VALIDATING = "processing-challenge"
    FETCHING = "fetching-certificate"
    COMPLETED = "completed"
    REVOKED = "revoked"
    EXPIRED = "expired"
    ERROR = "error"

    @property
    def is_final(self) -> bool:
        """Return whether the order needs nothing more from the CA."""
        return self in {Status.COMPLETED, Status.REVOKED, Status.EXPIRED, Status.ERROR}


class Challenge(msgspec.Struct, frozen=True):
    """A challenge that the role allows. `response` is the TXT value for DNS-01, and otherwise the key authorization."""

    type: str
    token: str
    response: str


class Authorization(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The proof for one name. `provider` is the DNS provider that fulfills it, or "" if the caller must."""

    identifier: str
    url: str
    status: str
    expires: float = 0.0
    challenges: tuple[Challenge, ...] = ()
    provider: str = ""

    def find_challenge(self, challenge_type: str) -> Challenge | None:
        """Return the challenge of a type."""
        return next((challenge for challenge in self.challenges if challenge.type == challenge_type), None)


class TXTRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A value that we may have written to DNS, and must remove. `receipt` identifies the provider's change."""

    provider: str
    identifier: str
    value: str
    is_published: bool = False
    receipt: str = ""
    is_propagated: bool = False
    target: str = ""
    """The end of the CNAME chain, if the challenge is delegated."""

    @property
    def name(self) -> str:
        """Return the name of the record, without a trailing dot."""
        return self.target or build_challenge_name(self.identifier)


class Certificate(msgspec.Struct, frozen=True, kw_only=True):
    """An issued certificate. `chain` starts with it."""

    chain: tuple[bytes, ...]
    serial_number: str
    not_before: float
    not_after: float


class Order(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One attempt to get one certificate. `private_key` is empty if the caller supplied the CSR."""

    id: str
    role_name: str
    role_id: str
    entity_id: str = ""
    is_renewal: bool = False
    identifiers: tuple[str, ...]
    csr: bytes
    private_key: bytes = b""
    status: Status = Status.NEW
    created: float
    updated: float
    expires: float
    next_work: float
    attempts: int = 0
    """The polls and failures in the current status."""
    last_error: str = ""
    submissions: int = 0
    """How often we have sent `newOrder`, counted before each request."""
    url: str = ""
    key_version: int = 0
    """The version of the account's key on which the challenges' responses depend."""
    authorizations: tuple[Authorization, ...] = ()
    fulfilled_types: dict[str, str] = {}
    """The challenge that the caller has fulfilled, by identifier."""
    txt_records: tuple[TXTRecord, ...] = ()
    silent_since: float = 0.0
    """Since when the only obstacle is a name server that does not respond."""
    is_finalized: bool = False
    """Whether the CA has acknowledged our CSR."""
    certificate: Certificate | None = None
    revoked: float = 0.0

    @property
    def series_key(self) -> str:
        """Return the key of the series to which the certificate belongs, if we hold its private key."""
        return build_series_key(self.role_id, self.identifiers)

    def __repr__(self) -> str:
        """Omit the key."""
        return f"<Order {self.id} {self.status.value}>"


class Series(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The certificates that a role has obtained for one set of names. The validity is that of the newest one."""

    role_name: str
    role_id: str
    entity_id: str = ""
    identifiers: tuple[str, ...]
    order_ids: tuple[str, ...]
    """The completed orders, newest first."""
    serial_number: str
    not_before: float
    not_after: float
    is_revoked: bool = False
    delay: Delay = Delay()
    """Forbids a renewal, even if it is due."""
    renewal_order_id: str = ""
    """The unfinished order of a renewal."""
    failed_order_id: str = ""
    """The last renewal that failed. Earlier ones are deleted."""
    failures: int = 0
    last_error: str = ""
    is_stopped: bool = False
    advice: RenewalAdvice = RenewalAdvice()


class Fetch(msgspec.Struct, frozen=True, kw_only=True):
    """A recent read of a certificate. `not_after` is that certificate's."""

    order_id: str
    not_after: float
    time: float


class Revocation(msgspec.Struct, frozen=True):
    """The revocation of an order's certificate, which expires at `not_after`."""

    not_after: float


def build_challenge_name(identifier: str) -> str:
    """Return the name at which the CA looks for a TXT value (RFC 8555, section 8.4)."""
    return CHALLENGE_PREFIX + identifier.removeprefix("*.")


def hash_names(*identifiers: str) -> str:
    """Return the key segment for a set of normalized names."""
    return hashlib.sha256(" ".join(sorted(identifiers)).encode()).hexdigest()


def build_series_key(role_id: str, identifiers: Iterable[str]) -> str:
    """Return the key of a role's series for a set of names."""
    return f"{role_id}/{hash_names(*identifiers)}"


ACCOUNTS: Final = Records("account/", Account, count_max=ACCOUNTS_MAX)
STAGED_KEYS: Final = Records("staged-key/", StagedKey)
ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)
ORDERS: Final = Records("order/", Order, field="order_id")
SERIES: Final = Records("series/", Series)
NAME_DELAYS: Final = Records("name-delay/", Delay)
FETCHES: Final = Records("fetch/", Fetch)
REVOCATIONS: Final = Records("revocation/", Revocation)
