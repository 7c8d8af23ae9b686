"""The stored records of a cert mount: roles, CRLs and the configuration."""

from typing import Any, Final

import msgspec
from cryptography import x509

from strongroom_node.sdk.internal.login_records import LoginRecords, RecordKind
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_storage.transaction import Transaction


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Settings that apply to all roles of a mount."""

    disable_binding: bool = False
    enable_identity_alias_metadata: bool = False
    ocsp_cache_size: int = 0
    """0 selects `ocsp.CACHE_SIZE_DEFAULT`."""


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A role: which certificates may log in, and with which token parameters. Certificates are in PEM."""

    certificate: str
    display_name: str = ""
    allowed_names: tuple[str, ...] = ()
    allowed_common_names: tuple[str, ...] = ()
    allowed_dns_sans: tuple[str, ...] = ()
    allowed_email_sans: tuple[str, ...] = ()
    allowed_uri_sans: tuple[str, ...] = ()
    allowed_organizational_units: tuple[str, ...] = ()
    required_extensions: tuple[str, ...] = ()
    allowed_metadata_extensions: tuple[str, ...] = ()
    ocsp_enabled: bool = False
    ocsp_fail_open: bool = False
    ocsp_query_all_servers: bool = False
    ocsp_servers_override: tuple[str, ...] = ()
    ocsp_ca_certificates: str = ""
    token: TokenParams = TokenParams()
    allowed_organizations: tuple[str, ...] = ()
    ocsp_max_retries: int = 4
    ocsp_this_update_max_age: float = 0.0

    def describe(self) -> dict[str, Any]:
        """Return the role in API format. Empty lists are returned as null."""
        fields = {name: getattr(self, name) for name in self.__struct_fields__ if name != "token"}
        lists = {name: list(value) or None for name, value in fields.items() if isinstance(value, tuple)}
        return {**fields, **lists, **self.token.describe()}


class StoredCRL(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A stored CRL. `issuer` is the CA's name in DER, and serial numbers are big-endian.

    `normalized_issuer` is the issuer's normalized name, and `this_update` is the CRL's thisUpdate. Records from
    earlier releases have neither. `is_unverified` means that no role trusted the CA, so the signature is unchecked.

    Vault does not store the issuer. A CRL migrated from Vault therefore has an empty `issuer`, and applies to every CA.
    """

    issuer: bytes
    serials: frozenset[bytes]
    url: str = ""
    next_update: float = 0.0
    normalized_issuer: str = msgspec.field(name="issuer_text", default="")
    this_update: float = msgspec.field(name="made_at", default=0.0)
    is_unverified: bool = False

    def is_revoked(self, certificate: x509.Certificate) -> bool:
        """Return whether this CRL revokes the certificate."""
        if encode_serial(certificate.serial_number) not in self.serials:
            return False
        return (
            not self.issuer
            or certificate.issuer.public_bytes() == self.issuer
            or normalize_distinguished_name(certificate.issuer) == self.normalized_issuer
        )


def normalize_distinguished_name(name: x509.Name) -> str:
    """Normalize a name for comparison, ignoring case, extra spaces and string types (RFC 5280, section 7.1)."""
    return " ".join(name.rfc4514_string().casefold().split())


def encode_serial(number: int) -> bytes:
    """Encode a serial number's absolute value in minimal bytes. Some old CAs issued negative serial numbers."""
    return abs(number).to_bytes((number.bit_length() + 7) // 8)


def _invalidate_pending_logins(tx: Transaction, _key: str, before: StoredCRL | None, after: StoredCRL | None) -> None:
    """Invalidate logins that are waiting for MFA, unless the new CRL revokes no additional certificates."""
    if after is not None and (
        before is None or before.normalized_issuer != after.normalized_issuer or not after.serials <= before.serials
    ):
        tx.put(REVOCATION_MARKER_KEY, b"")


REVOCATION_MARKER_KEY: Final = "revoked"
"""Key that is written whenever a CRL revokes a certificate that it did not list before."""
CONFIG: Final = Records("config", Config, built_in={"": Config()})
CRLS: Final = Records("crl/", StoredCRL, on_change=_invalidate_pending_logins)
ROLES: Final = LoginRecords("cert/", Role, kind=RecordKind.ROLE, token_field="cert_name")
