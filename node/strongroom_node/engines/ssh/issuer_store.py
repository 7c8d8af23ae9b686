"""The issuers (CA key pairs) of an SSH mount: their records, and the resolution of references to them.

The default issuer is stored where earlier releases stored their single CA. Other issuers are stored under their IDs.
An existing CA is therefore the default issuer without a migration, and each private key is stored once.
"""

import hashlib
from collections.abc import Iterator
from functools import cached_property
from typing import Final, cast
from uuid import UUID

import msgspec
from cryptography.hazmat.primitives import serialization

from strongroom_node.engines.ssh import keypair
from strongroom_node.engines.ssh.keypair import PrivateKey, PublicKey
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.records import Records
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

DEFAULT_REFERENCE: Final = "default"
NO_DEFAULT: Final = "no default issuer currently configured"

ISSUERS_MAX: Final = 100
"""Maximum issuers of a mount. Resolving a name reads them all, also for callers without a token."""


class StoredCA(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A stored issuer: the private key in PKCS#8, and the OpenSSH public key, verbatim if it was imported."""

    private: bytes
    public: str
    name: str = ""
    inherited_id: str = ""
    """The ID that the issuer had in OpenBao before a takeover."""
    external_key_ref: str = ""
    """Set if the key stays in an HSM or a KMS. `private` is then empty, and the key must match `public`."""

    @property
    def id(self) -> str:
        """The issuer's ID. It is derived from the key, because a CA from an earlier release has no stored ID."""
        return self.inherited_id or str(UUID(bytes=hashlib.sha256(self.public_without_comment.encode()).digest()[:16]))

    @property
    def public_without_comment(self) -> str:
        """The public key without its comment."""
        return " ".join(self.public.split(maxsplit=2)[:2])

    def __repr__(self) -> str:
        """Omit the private key."""
        return f"<Stored CA {self.public.strip()}>"


DEFAULT_ISSUER: Final = Records("authority", StoredCA)
"""The default issuer. It is a single record, so its `prefix` is its whole storage key."""
OTHER_ISSUERS: Final = Records("issuer/", StoredCA)


class Issuer:
    """A decoded issuer, cached between requests."""

    def __init__(self, packed: bytes) -> None:
        self.stored = DEFAULT_ISSUER.decode(packed)
        self.id = self.stored.id

    @cached_property
    def private(self) -> PrivateKey:
        """The private key, which was validated when it was stored."""
        key = serialization.load_der_private_key(self.stored.private, None, unsafe_skip_rsa_key_validation=True)
        return cast("PrivateKey", key)

    @cached_property
    def public(self) -> PublicKey:
        """The public key."""
        return keypair.parse_public_key(self.stored.public_without_comment)


def build_stored_ca(private: PrivateKey, public_text: str, *, name: str = "", inherited_id: str = "") -> StoredCA:
    """Build the record of an issuer. `public_text` is the public key as it was imported; empty for a generated key."""
    return StoredCA(
        private=private.private_bytes(
            serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ),
        public=public_text or keypair.encode_public_key(private.public_key()) + "\n",
        name=name,
        inherited_id=inherited_id,
    )


def get_default_issuer(source: StorageView | Transaction) -> Issuer | None:
    """Return the default issuer, or None."""
    return source.get_cached(DEFAULT_ISSUER.prefix, Issuer)


def iterate_issuers(source: StorageView | Transaction) -> Iterator[Issuer]:
    """Yield all issuers, the default one first."""
    if default := get_default_issuer(source):
        yield default
    for issuer_id in source.list_page(OTHER_ISSUERS.prefix):
        if issuer := source.get_cached(OTHER_ISSUERS.prefix + issuer_id, Issuer):
            yield issuer


def find_issuer(source: StorageView | Transaction, reference: str) -> Issuer | None:
    """Return the issuer that `default`, an ID or a name refers to, or None."""
    if reference == DEFAULT_REFERENCE:
        return get_default_issuer(source)
    matches = (issuer for issuer in iterate_issuers(source) if reference in {issuer.id, issuer.stored.name})
    return next(matches, None) if reference else None


def find_issuer_with_key(tx: Transaction, stored: StoredCA) -> Issuer | None:
    """Return the issuer that has the public key of `stored`, or None."""
    return next(
        (
            issuer
            for issuer in iterate_issuers(tx)
            if issuer.stored.public_without_comment == stored.public_without_comment
        ),
        None,
    )


def require_same_external_key_ref(existing: StoredCA, stored: StoredCA) -> None:
    """Raise BadRequest if the two records differ in `external_key_ref`: a key never moves into or out of an HSM."""
    if existing.external_key_ref != stored.external_key_ref:
        raise BadRequest(
            f"issuer {existing.id} already uses this key with a different external_key_ref: delete that issuer first"
        )


def require_issuer(source: StorageView | Transaction, reference: str) -> Issuer:
    """Return the issuer that a reference resolves to. Raise BadRequest if there is none."""
    issuer = find_issuer(source, reference)
    if issuer is None:
        is_default = reference == DEFAULT_REFERENCE
        raise BadRequest(NO_DEFAULT if is_default else f"unable to find issuer for reference: {reference}")
    return issuer


def locate_issuer(source: StorageView | Transaction, issuer_id: str) -> str:
    """Return the storage key of the issuer with this ID."""
    default = get_default_issuer(source)
    is_default = default is not None and default.id == issuer_id
    return DEFAULT_ISSUER.prefix if is_default else OTHER_ISSUERS.prefix + issuer_id


def put_issuer(tx: Transaction, stored: StoredCA) -> None:
    """Add or update an issuer, without changing which one is the default."""
    tx.put(locate_issuer(tx, stored.id), msgspec.msgpack.encode(stored))


def put_default_issuer(tx: Transaction, stored: StoredCA) -> None:
    """Store an issuer as the default one. The previous default remains an issuer."""
    if previous := get_default_issuer(tx):
        OTHER_ISSUERS.put(tx, previous.id, None, previous.stored)
    OTHER_ISSUERS.put(tx, stored.id, None, None)
    DEFAULT_ISSUER.put(tx, "", None, stored)


def check_issuer_limit(tx: Transaction) -> None:
    """Raise BadRequest if the mount already has `ISSUERS_MAX` issuers."""
    if sum(1 for _ in iterate_issuers(tx)) >= ISSUERS_MAX:
        raise BadRequest(f"a mount can have at most {ISSUERS_MAX} issuers: delete an unused issuer first")
