"""Check the syntax of host names, wildcards, email addresses, IP addresses and URIs. No I/O."""

import re
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

import idna
import msgspec

_LABEL: Final = r"[A-Za-z0-9]+(?:-+[A-Za-z0-9]+)*"
_HOST: Final = re.compile(rf"(?:\*\.)?{_LABEL}(?:\.{_LABEL})*\.?")
_CACHED_HOSTS_MAX: Final = 256
"""Size of the `is_hostname` cache. A name is checked up to four times while a certificate is issued and indexed."""
_WILDCARD_LABEL: Final = re.compile(rf"(?:{_LABEL})?\*(?:{_LABEL})?")
_ATOM: Final = r"[A-Za-z0-9!#$%&'*+/=?^_`{|}~-]+"
_MAILBOX: Final = re.compile(rf'(?:{_ATOM}(?:\.{_ATOM})*|"(?:[ !#-\[\]-~]|\\[ -~])+")@[\w-]+(?:\.[\w-]+)*', re.ASCII)
"""The Mailbox syntax of RFC 5321, section 4.1.2, which an email SAN must have (RFC 5280, section 4.2.1.6)."""
_URI: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:(?://(?P<authority>[^/?#]*))?(?P<path>[^?#]*)[^#]*(?P<fragment>.*)")
_AUTHORITY: Final = re.compile(
    r"(?:[\w.:~!$&'()*+,;=%@-]*@)?(?:\[(?P<address>[^\]]*)\]|(?P<host>[\w.~!$&'()*+,;=-]*))(?::[0-9]*)?", re.ASCII
)
"""The authority component of a URI (RFC 3986, section 3.2)."""
_VISIBLE_ASCII: Final = re.compile(r"[!-~]*")
_BAD_ESCAPE: Final = re.compile(r"%(?![0-9A-Fa-f]{2})")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")

HOST_CHARACTERS_MAX: Final = 253
LABEL_CHARACTERS_MAX: Final = 63
"""Limits on the text form of a name (RFC 1035, section 2.3.4)."""
_LABELS: Final = re.compile(rf"(?:[^.]{{1,{LABEL_CHARACTERS_MAX}}}\.)*[^.]{{1,{LABEL_CHARACTERS_MAX}}}")


class ParsedName(msgspec.Struct, frozen=True):
    """A parsed host name or email address. `host` is lowercase, without the local part or wildcard label."""

    text: str
    host: str
    mail_domain: str = ""
    wildcard: str = ""

    @property
    def is_email(self) -> bool:
        """Return whether the name is an email address."""
        return "@" in self.text


class NameInvalid(ValueError):
    """The name is malformed, regardless of what a role allows."""


def parse_name(text: str) -> ParsedName:
    """Parse a host name or an email address. Raises NameInvalid.

    A wildcard is a single `*` in the first label (RFC 6125, section 6.4.3), and is not allowed in an email address.
    """
    if _CONTROL.search(text):
        raise NameInvalid("a name must not contain control characters")
    _, at_sign, domain = text.lower().rpartition("@")
    if text.count("@") > 1:
        raise NameInvalid("an email address must contain exactly one @")
    if "*" not in domain:
        return ParsedName(text, domain, domain if at_sign else "")
    label, _, host = domain.partition(".")
    if domain.count("*") > 1 or "*" in host:
        raise NameInvalid("a wildcard must be a single * in the first label")
    if at_sign:
        raise NameInvalid("an email address must not contain a wildcard")
    return ParsedName(text, host, wildcard=label)


def to_ascii(text: str) -> str:
    """Convert a host name to ASCII (IDNA). Raise NameInvalid if a label is empty, too long or not convertible."""
    if not text.isascii():
        try:
            text = idna.encode(text, uts46=True).decode()
        except idna.IDNAError, UnicodeError:
            raise NameInvalid(f'idna: invalid label "{text}"') from None
    if len(text) > HOST_CHARACTERS_MAX or _LABELS.fullmatch(text) is None:
        raise NameInvalid(f'idna: invalid label "{text}"')
    return text


def is_hostname(text: str) -> bool:
    """Return whether the text is an ASCII host name, optionally with a leading `*.`."""
    return len(text) <= HOST_CHARACTERS_MAX and _is_host(text)


@lru_cache(maxsize=_CACHED_HOSTS_MAX)
def _is_host(text: str) -> bool:
    return _HOST.fullmatch(text) is not None


def is_lenient_hostname(text: str, *, allow_underscore: bool) -> bool:
    """Like `is_hostname`, but also accept a partial wildcard (`web*.example.com`) and, optionally, underscores."""
    normalized = text.replace("_", "x") if allow_underscore else text
    label, _, parent = normalized.partition(".")
    return is_hostname(normalized) or (is_wildcard_label(label) and "*" not in parent and is_hostname(parent))


def is_mailbox(text: str) -> bool:
    """Return whether a text is an email address that a SAN can hold."""
    return _MAILBOX.fullmatch(text) is not None


def is_uri(text: str) -> bool:
    """Return whether a text is an absolute URI that Go can parse. Go rejects certificates with unparsable URIs."""
    match = _URI.fullmatch(text) if _VISIBLE_ASCII.fullmatch(text) else None
    if match is None:
        return False
    authority, path = match["authority"] or "", match["path"]
    if _BAD_ESCAPE.search(f"{authority} {path if path.startswith('/') else ''} {match['fragment']}"):
        return False
    authority_match = _AUTHORITY.fullmatch(authority)
    if authority_match is None:
        return False
    if authority_match["address"] is not None:
        return isinstance(parse_ip_address(authority_match["address"].partition("%25")[0]), IPv6Address)
    return not authority_match["host"] or "" not in authority_match["host"].split(".")


def is_wildcard_label(label: str) -> bool:
    """Return whether a label is a valid wildcard with one `*`: `*`, `web*`, `*-1` or `w*b`."""
    return len(label) <= LABEL_CHARACTERS_MAX and _WILDCARD_LABEL.fullmatch(label) is not None


def parse_ip_address(text: str) -> IPv4Address | IPv6Address | None:
    """Parse an IP address, or return None if the text is not one."""
    if ":" not in text and not text[-1:].isdigit():
        return None  # fast path for host names, which the library takes 30 us to reject
    try:
        return None if "%" in text else ip_address(text)
    except ValueError:
        return None


def canonicalize_ip_address(text: str) -> str:
    """Return the canonical form of an IP address, or "" for other text. An IPv4-mapped address becomes IPv4."""
    address = parse_ip_address(text)
    if isinstance(address, IPv6Address):
        address = address.ipv4_mapped or address
    return "" if address is None else str(address)
