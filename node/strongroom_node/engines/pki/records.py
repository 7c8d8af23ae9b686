"""The stored records of a PKI mount. Add new fields last, with a default, so that old records remain readable."""

from typing import Any, Final

import msgspec

USAGES: Final = ("crl-signing", "issuing-certificates", "ocsp-signing", "read-only")


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, cache_hash=True):
    """The rules for issuing certificates. Fields match the API; durations are seconds, and 0 means the mount's TTL."""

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
    """The requested `key_bits` if the key type has no configurable size."""
    allow_not_after_beyond_max_ttl: bool = False
    """Whether an operator chose `not_after_bound=permit`. The API has no such field."""

    @property
    def is_not_after_limited_by_max_ttl(self) -> bool:
        """Return whether `max_ttl` limits a request's `not_after`, and no stricter setting does."""
        has_stricter_limit = self.not_after or self.not_after_bound in {"forbid", "ttl-limited"}
        return bool(self.max_ttl) and not (has_stricter_limit or self.allow_not_after_beyond_max_ttl)


class CertificateURLs(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The URLs at which a relying party finds a certificate's issuer, CRLs and OCSP responder."""

    issuing_certificates: tuple[str, ...] = ()
    crl_distribution_points: tuple[str, ...] = ()
    delta_crl_distribution_points: tuple[str, ...] = ()
    ocsp_servers: tuple[str, ...] = ()
    enable_templating: bool = False

    @property
    def lacks_aia_urls(self) -> bool:
        """Return whether no issuer, CRL or OCSP URL is set. Delta CRL URLs do not count."""
        return not (self.issuing_certificates or self.crl_distribution_points or self.ocsp_servers)

    @property
    def has_urls(self) -> bool:
        """Return whether any URL is set."""
        return not self.lacks_aia_urls or bool(self.delta_crl_distribution_points)


class ClusterURLs(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The mount's external URLs, used by URL templates and by ACME clients."""

    path: str = ""
    aia_path: str = ""
    urls_with_trailing_slash: dict[str, str] = msgspec.field(name="as_written", default_factory=dict)
    """The URLs that the operator wrote with a trailing slash, by field name. Reads return this original form."""


class NameDirectory(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An index of a mount's issuers or keys: the name for each ID ("" if unnamed), and the ID of the default."""

    names: dict[str, str] = {}
    default: str = ""
    default_follows_latest_issuer: bool = msgspec.field(default=False, name="follows_latest")
    """`default_follows_latest_issuer`: whether a new issuer with a key becomes the default."""

    def find(self, reference: str) -> str | None:
        """Resolve `default`, an ID or a name to an ID."""
        if reference == "default":
            return self.default or None
        if reference in self.names:
            return reference
        return next((record_id for record_id, name in self.names.items() if name and name == reference), None)

    def list_ids(self, after: str, limit: int) -> list[str]:
        """Return the sorted IDs that are greater than `after`, at most `limit` of them (-1: all)."""
        return sorted(record_id for record_id in self.names if record_id > after)[: None if limit < 0 else limit]


class CAKey(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A private key (PKCS#8 DER) and its public key (SubjectPublicKeyInfo).

    For a key in an HSM or KMS, `private` is empty and `external_key_ref` names it.
    """

    private: bytes
    public: bytes
    external_key_ref: str = ""

    def __repr__(self) -> str:
        """Omit the private key."""
        return "<Key>"


class Issuer(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One certificate of a CA. `key` is the ID of its private key, or "" if the mount does not have it.

    `chain` holds the issuer IDs from this issuer up to a root. `manual_chain` is the operator's override.
    """

    certificate: bytes
    key: str = ""
    chain: tuple[str, ...] = ()
    manual_chain: tuple[str, ...] = ()
    usage: tuple[str, ...] = USAGES
    leaf_not_after_behavior: str = "err"
    revocation_signature_algorithm: str = ""
    urls: CertificateURLs | None = msgspec.field(name="addresses", default=None)
    """The issuer's own AIA, CRL and OCSP URLs, which override the mount's."""
    revoked_at: int = msgspec.field(name="revoked", default=0)

    @property
    def effective_chain(self) -> tuple[str, ...]:
        """Return the issuer IDs of the chain shown in responses: the manual chain, or else the computed one."""
        return self.manual_chain or self.chain


class StoredCertificate(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An issued certificate in DER, with its issuer, role and requester."""

    certificate: bytes
    issuer: str = ""
    role: str = ""
    requester: str = ""


class RevocationRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A revocation: the CA and issuer, the revocation time and reason, and the certificate's expiry (`not_after`).

    Times are Unix seconds. `reason` is a CRLReason code (RFC 5280, section 5.3.1). `ca_id` is empty if the
    revocation was imported from a Vault backup (a takeover) without its issuer.
    """

    ca_id: str = msgspec.field(name="authority")
    time: int
    not_after: int = msgspec.field(name="ends")
    issuer: str = ""
    reason: int = 0


class CRLManifest(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The main record of a complete CRL, whose encoded entries are stored separately, in chunks called parts.

    The CRL's DER is `header`, then the parts, then `trailer`. `parts` holds each part's key, relative to the CA's
    prefix, and how many of its bytes belong to this CRL. While CRLs are disabled, the parts are retained but not
    served. A CRL that Vault signed has the same form: `header` is all of its DER, and the parts hold its entries for
    the next rebuild.
    """

    number: int
    this_update: int = msgspec.field(name="made")
    next_update: int = msgspec.field(name="ends")
    header: bytes = msgspec.field(name="opening")
    trailer: bytes = msgspec.field(name="closing")
    parts: tuple[tuple[str, int], ...] = ()
    is_disabled: bool = False


class DeltaCRL(msgspec.Struct, frozen=True, kw_only=True):
    """A signed delta CRL, with the revocations since the complete CRL."""

    number: int
    this_update: int = msgspec.field(name="made")
    next_update: int = msgspec.field(name="ends")
    der: bytes = msgspec.field(name="list")


class CRLConfig(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The CRL and OCSP configuration. Durations are strings, stored as written."""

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

    def needs_rebuild_after(self, before: CRLConfig) -> bool:
        """Return whether the CRLs that were built under an earlier configuration do not fit this one."""
        has_other_content = (before.disable, before.enable_delta) != (self.disable, self.enable_delta)
        return has_other_content or (before.auto_rebuild and not self.auto_rebuild)


encode: Final = msgspec.msgpack.Encoder().encode
decode_directory: Final = msgspec.msgpack.Decoder(NameDirectory).decode
decode_key: Final = msgspec.msgpack.Decoder(CAKey).decode
decode_issuer: Final = msgspec.msgpack.Decoder(Issuer).decode
decode_certificate: Final = msgspec.msgpack.Decoder(StoredCertificate).decode
decode_revocation: Final = msgspec.msgpack.Decoder(RevocationRecord).decode
decode_crl_manifest: Final = msgspec.msgpack.Decoder(CRLManifest).decode
decode_delta_crl: Final = msgspec.msgpack.Decoder(DeltaCRL).decode


def describe_record(record: msgspec.Struct) -> dict[str, Any]:
    """Convert a record to response data."""
    return msgspec.structs.asdict(record)
