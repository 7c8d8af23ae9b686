"""What a PKI mount stores. New fields come last and have a default, so that every later version opens old records."""

from typing import Any, Final

import msgspec

USAGES: Final = ("crl-signing", "issuing-certificates", "ocsp-signing", "read-only")


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, cache_hash=True):
    """What may be issued. Fields are those of the API; durations are seconds, 0 meaning the mount's."""

    allow_any_name: bool = False
    allow_bare_domains: bool = False
    allow_glob_domains: bool = False
    allow_globs_in_identity_templates: bool = False
    allow_ip_sans: bool = True
    allow_localhost: bool = True
    allow_subdomains: bool = False
    allow_token_displayname: bool = False
    allow_wildcard_certificates: bool = True
    allowed_domains: tuple[str, ...] = ()
    allowed_domains_template: bool = False
    allowed_ip_sans_cidr: tuple[str, ...] = ()
    allowed_other_sans: tuple[str, ...] = ()
    allowed_serial_numbers: tuple[str, ...] = ()
    allowed_uri_sans: tuple[str, ...] = ()
    allowed_uri_sans_template: bool = False
    allowed_user_ids: tuple[str, ...] = ()
    basic_constraints_valid_for_non_ca: bool = False
    client_flag: bool = True
    cn_validations: tuple[str, ...] = ("email", "hostname")
    code_signing_flag: bool = False
    country: tuple[str, ...] = ()
    email_protection_flag: bool = False
    enforce_hostnames: bool = True
    ext_key_usage: tuple[str, ...] = ()
    ext_key_usage_oids: tuple[str, ...] = ()
    generate_lease: bool = False
    issuer_ref: str = "default"
    key_bits: int = 2048
    key_type: str = "rsa"
    key_usage: tuple[str, ...] = ("DigitalSignature", "KeyAgreement", "KeyEncipherment")
    locality: tuple[str, ...] = ()
    max_ttl: int = 0
    no_store: bool = False
    not_after: str = ""
    not_after_bound: str = "permit"
    not_before: str = ""
    not_before_bound: str = "permit"
    not_before_duration: int = 30
    organization: tuple[str, ...] = ()
    ou: tuple[str, ...] = ()
    policy_identifiers: tuple[str, ...] = ()
    postal_code: tuple[str, ...] = ()
    province: tuple[str, ...] = ()
    require_cn: bool = True
    server_flag: bool = True
    signature_bits: int = 256
    street_address: tuple[str, ...] = ()
    ttl: int = 0
    use_csr_common_name: bool = True
    use_csr_sans: bool = True
    use_pss: bool = False
    serial_number_source: str = "json-csr"
    allow_backdating: bool = False
    unused_key_bits: int = 0
    """`key_bits` as written, for a key type that has no size. Older nodes would enforce it if it were in `key_bits`."""


class Addresses(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Where whoever holds a certificate finds its issuer, its revocation lists and its OCSP server."""

    issuing_certificates: tuple[str, ...] = ()
    crl_distribution_points: tuple[str, ...] = ()
    delta_crl_distribution_points: tuple[str, ...] = ()
    ocsp_servers: tuple[str, ...] = ()
    enable_templating: bool = False

    @property
    def is_empty(self) -> bool:
        """True if there is no address that a certificate would have."""
        return not (self.issuing_certificates or self.crl_distribution_points or self.ocsp_servers)

    @property
    def has_urls(self) -> bool:
        """True if any URL is set."""
        return not self.is_empty or bool(self.delta_crl_distribution_points)


class Cluster(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What templates in addresses stand for, and where ACME's clients find the mount."""

    path: str = ""
    aia_path: str = ""
    as_written: dict[str, str] = {}
    """The paths that were written with a trailing slash, which reads return unchanged."""


class Directory(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The issuers or the keys of a mount: the name of each by its id, "" for none, and which one is the default."""

    names: dict[str, str] = {}
    default: str = ""
    follows_latest: bool = False

    def find(self, reference: str) -> str | None:
        """The id that is meant by `default`, an id or a name."""
        if reference == "default":
            return self.default or None
        if reference in self.names:
            return reference
        return next((found for found, name in self.names.items() if name and name == reference), None)

    def page(self, after: str, limit: int) -> list[str]:
        """Ids in their order: those greater than `after`, at most `limit` (-1: all)."""
        return sorted(name for name in self.names if name > after)[: None if limit < 0 else limit]


class Key(msgspec.Struct, frozen=True, kw_only=True):
    """A private key (PKCS#8 in DER) and its public half (SubjectPublicKeyInfo)."""

    private: bytes
    public: bytes

    def __repr__(self) -> str:
        """Without the private key."""
        return "<Key>"


class Issuer(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One certificate of an authority. `key` is the id of its key here, "" if that is elsewhere.

    `chain` has the ids of the issuers from this one up to a root; `manual_chain` is the operator's choice of it.
    """

    certificate: bytes
    key: str = ""
    chain: tuple[str, ...] = ()
    manual_chain: tuple[str, ...] = ()
    usage: tuple[str, ...] = USAGES
    leaf_not_after_behavior: str = "err"
    revocation_signature_algorithm: str = ""
    addresses: Addresses | None = None
    revoked: int = 0

    @property
    def way(self) -> tuple[str, ...]:
        """The ids of this issuer and those above it, as answers have them."""
        return self.manual_chain or self.chain


class Certificate(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A certificate that was issued: in DER, by which issuer, with which role and for whom."""

    certificate: bytes
    issuer: str = ""
    role: str = ""
    requester: str = ""


class Revoked(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A certificate that was taken back: by which authority, through which issuer, when and why, and when it ends.

    Times are Unix seconds; `reason` is a number of RFC 5280, section 5.3.1.
    """

    authority: str
    time: int
    ends: int
    issuer: str = ""
    reason: int = 0


class ListHead(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A complete revocation list: `opening`, the bytes of its parts, `closing`.

    `parts` has the key of each part, below the authority's folder, with how many of its bytes belong to the list. They
    are kept while lists are disabled, but not sent then.
    """

    number: int
    made: int
    ends: int
    opening: bytes
    closing: bytes
    parts: tuple[tuple[str, int], ...] = ()
    is_disabled: bool = False


class Delta(msgspec.Struct, frozen=True, kw_only=True):
    """What was revoked since the complete list, as a signed list."""

    number: int
    made: int
    ends: int
    list: bytes


class ListConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How lists and OCSP answers are made. Durations are texts, as they were written."""

    expiry: str = "72h"
    disable: bool = False
    ocsp_disable: bool = False
    ocsp_expiry: str = "12h"
    auto_rebuild: bool = False
    auto_rebuild_grace_period: str = "12h"
    enable_delta: bool = False
    delta_rebuild_interval: str = "15m"
    allow_expired_cert_revocation: bool = False
    max_crl_entries: int = -1
    cross_cluster_revocation: bool = False
    unified_crl: bool = False
    unified_crl_on_existing_paths: bool = False


encode: Final = msgspec.msgpack.Encoder().encode
decode_directory: Final = msgspec.msgpack.Decoder(Directory).decode
decode_key: Final = msgspec.msgpack.Decoder(Key).decode
decode_issuer: Final = msgspec.msgpack.Decoder(Issuer).decode
decode_certificate: Final = msgspec.msgpack.Decoder(Certificate).decode
decode_revoked: Final = msgspec.msgpack.Decoder(Revoked).decode
decode_head: Final = msgspec.msgpack.Decoder(ListHead).decode
decode_delta: Final = msgspec.msgpack.Decoder(Delta).decode


def shown(record: msgspec.Struct) -> dict[str, Any]:
    """A record as answers show it."""
    return msgspec.structs.asdict(record)
