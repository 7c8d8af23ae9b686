"""The resources that a CA returns (RFC 8555, section 7.1), with limits on what we accept. No I/O."""

from collections.abc import Collection
from datetime import datetime
from typing import Annotated, Final

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes

from strongroom_node.sdk.acme.errors import ACMEError, ProblemDocument
from strongroom_node.sdk.acme.limits import TIME_MAX
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, read_certificates
from strongroom_node.sdk.crypto.keys import load_subject_key

IDENTIFIERS_MAX: Final = 100
"""Maximum names of one order, as at Let's Encrypt."""
CHAIN_LENGTH_MAX: Final = 10
"""Maximum certificates in a chain. Public CAs send at most four."""
URL_CHARACTERS_MAX: Final = 1024
TOKEN_PATTERN: Final = r"\A[A-Za-z0-9_-]{1,256}\Z"
"""A challenge's token, which becomes part of a URL or a file name. RFC 8555, section 8.1, demands base64url."""

_URL = Annotated[str, msgspec.Meta(max_length=URL_CHARACTERS_MAX)]
_Word = Annotated[str, msgspec.Meta(pattern=r"\A[!-~]{0,255}\Z")]


class CertificateMismatch(ACMEError):
    """The CA's certificate is for another key. The CA may have given the same order to two clients of one account."""


class Directory(msgspec.Struct, frozen=True, rename="camel"):
    """The CA's endpoints."""

    new_nonce: _URL
    new_account: _URL
    new_order: _URL
    revoke_cert: _URL = ""
    key_change: _URL = ""
    renewal_info: _URL = ""


class RenewalWindow(msgspec.Struct, frozen=True):
    """When the CA wants a certificate to be replaced. For a revoked one, that is in the past."""

    start: Annotated[datetime, msgspec.Meta(tz=True)]
    end: Annotated[datetime, msgspec.Meta(tz=True)]

    def __post_init__(self) -> None:
        """Reject an empty window, as RFC 9773 demands, and times that cannot be stored."""
        if not 0 < self.start.timestamp() < self.end.timestamp() < TIME_MAX:
            raise ValueError("not a valid window")


class RenewalInfo(msgspec.Struct, frozen=True):
    """A certificate's renewal information (RFC 9773, section 4.2)."""

    window: RenewalWindow = msgspec.field(name="suggestedWindow")
    explanation_url: _URL | None = msgspec.field(name="explanationURL", default=None)


class ACMEAccount(msgspec.Struct, frozen=True):
    """An account at the CA."""

    status: _Word = "valid"
    contact: Annotated[tuple[_Word, ...], msgspec.Meta(max_length=100)] | None = None


class ACMEOrder(msgspec.Struct, frozen=True):
    """An order at the CA. Its status is `pending`, `ready`, `processing`, `valid` or `invalid`."""

    status: _Word
    authorizations: Annotated[tuple[_URL, ...], msgspec.Meta(max_length=IDENTIFIERS_MAX)] | None = None
    finalize: _URL = ""
    certificate: _URL | None = None
    error: ProblemDocument | None = None


class ACMEChallenge(msgspec.Struct, frozen=True):
    """One way to prove control of a name. Its status is `pending`, `processing`, `valid` or `invalid`."""

    type: _Word
    url: _URL = ""
    status: _Word = "pending"
    token: Annotated[str, msgspec.Meta(pattern=TOKEN_PATTERN)] | None = None
    error: ProblemDocument | None = None


class ACMEIdentifier(msgspec.Struct, frozen=True):
    """The subject of an authorization."""

    type: _Word
    value: _Word


class ACMEAuthorization(msgspec.Struct, frozen=True):
    """An account's proof for one name. Any status other than `pending` and `valid` is a failure."""

    status: _Word
    identifier: ACMEIdentifier
    challenges: Annotated[tuple[ACMEChallenge, ...], msgspec.Meta(max_length=16)] | None = None
    wildcard: bool = False
    expires: datetime | None = None

    @property
    def name(self) -> str:
        """Return the name as it was ordered, including a wildcard label."""
        name = self.identifier.value.lower()
        return f"*.{name}" if self.wildcard and not name.startswith("*.") else name

    def find_challenge(self, challenge_type: str) -> ACMEChallenge | None:
        """Return the challenge of a type, if the CA offers it with a token."""
        return next((each for each in self.challenges or () if each.type == challenge_type and each.token), None)

    def describe_failure(self) -> str:
        """Explain why the authorization is not valid."""
        reason = next((each.error.describe() for each in self.challenges or () if each.error), "")
        return f"the CA could not validate {self.name}: {reason or f'its authorization is {self.status}'}"


def list_dns_names(signed: x509.Certificate | x509.CertificateSigningRequest) -> list[str]:
    """Return the DNS SANs in lower case."""
    try:
        names = signed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return [name.lower() for name in names.get_values_for_type(x509.DNSName)]


def parse_chain(
    pem: bytes, public_key: CertificatePublicKeyTypes, names: Collection[str]
) -> tuple[x509.Certificate, ...]:
    """Parse a downloaded chain, whose first certificate must have the ordered key and names. Raises ACMEError.

    Anything but certificates is dropped, so that a CA cannot supply a private key (RFC 8555, section 11.4).
    """
    try:
        chain = read_certificates(pem.decode("ascii", "replace"))
        certified_key = load_subject_key(chain[0])
    except PARSE_ERRORS:
        raise ACMEError("the CA returned no valid certificate") from None
    if len(chain) > CHAIN_LENGTH_MAX:
        raise ACMEError(f"the CA returned more than {CHAIN_LENGTH_MAX} certificates")
    if certified_key != public_key:
        raise CertificateMismatch("the CA returned a certificate for another key")
    if missing_names := set(names).difference(list_dns_names(chain[0])):
        raise ACMEError(f"the CA returned a certificate without the name {min(missing_names)}")
    if chain[0].not_valid_after_utc <= chain[0].not_valid_before_utc:
        raise ACMEError("the CA returned a certificate that is never valid")
    return chain
