"""What a cert mount keeps: roles, revocation lists, its configuration."""

from typing import Any, Final

import msgspec
from cryptography import x509

from strongroom_node.sdk.records import Records
from strongroom_node.sdk.token_fields import TokenParams
from strongroom_storage.transaction import Transaction


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What holds for all roles of a mount."""

    disable_binding: bool = False
    enable_identity_alias_metadata: bool = False
    ocsp_cache_size: int = 0
    """0 stands for `ocsp.ANSWERS_DEFAULT`."""


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Whose certificates may log in, and what for. Certificates are PEM."""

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
        """As a read shows the role: lists that are not set are null."""
        shown = {name: getattr(self, name) for name in self.__struct_fields__ if name != "token"}
        lists = {name: list(value) or None for name, value in shown.items() if isinstance(value, tuple)}
        return {**shown, **lists, **self.token.describe()}


class RevocationList(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The certificates that an authority took back. `issuer` is its name in DER, serial numbers are big-endian.

    `issuer_text` is the same for comparing, `made_at` when the authority signed the list; lists of before have neither.
    `is_unverified` tells that no role had the authority, so that nobody could check the signature.
    """

    issuer: bytes
    serials: frozenset[bytes]
    url: str = ""
    next_update: float = 0.0
    issuer_text: str = ""
    made_at: float = 0.0
    is_unverified: bool = False

    def names(self, certificate: x509.Certificate) -> bool:
        """True if the certificate is on the list."""
        if serial_bytes(certificate.serial_number) not in self.serials:
            return False
        return certificate.issuer.public_bytes() == self.issuer or name_text(certificate.issuer) == self.issuer_text


def name_text(name: x509.Name) -> str:
    """A name for comparing: neither case, nor spaces, nor the type of a text tell two apart (RFC 5280, section 7.1)."""
    return " ".join(name.rfc4514_string().casefold().split())


def serial_bytes(number: int) -> bytes:
    """A serial number in as few bytes as it needs. Some old authorities have given out negative ones."""
    return abs(number).to_bytes((number.bit_length() + 7) // 8)


def _note_revoked(tx: Transaction, _key: str, before: RevocationList | None, after: RevocationList | None) -> None:
    """End logins that wait for their second factor, but not with each list that only takes the place of an old one."""
    if after is not None and (
        before is None or before.issuer_text != after.issuer_text or not after.serials <= before.serials
    ):
        tx.put(REVOKED, b"")


REVOKED: Final = "revoked"
"""Written whenever a list names a certificate that it did not name before."""
CONFIG: Final = Records("config", Config, built_in={"": Config()})
LISTS: Final = Records("crl/", RevocationList, on_change=_note_revoked)
ROLES: Final = Records("cert/", Role)
