"""How host names, email addresses and wildcards are written. Pure."""

import re
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

import idna
import msgspec

_LABEL: Final = r"[A-Za-z0-9]+(?:-+[A-Za-z0-9]+)*"
_HOST: Final = re.compile(rf"(?:\*\.)?{_LABEL}(?:\.{_LABEL})*\.?")
_HOSTS_MAX: Final = 256
"""Names that are known: a name is looked at up to four times on its way into a certificate and the inventory."""
_WILD_LABEL: Final = re.compile(rf"(?:{_LABEL})?\*(?:{_LABEL})?")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")

HOST_CHARACTERS_MAX: Final = 253
LABEL_CHARACTERS_MAX: Final = 63
"""RFC 1035, section 2.3.4, as text."""
_LABELS: Final = re.compile(rf"(?:[^.]{{1,{LABEL_CHARACTERS_MAX}}}\.)*[^.]{{1,{LABEL_CHARACTERS_MAX}}}")


class Written(msgspec.Struct, frozen=True):
    """A host name or an email address, taken apart. `host` is in lower case, without mailbox and wildcard label."""

    text: str
    host: str
    mail_domain: str = ""
    wildcard: str = ""

    @property
    def is_email(self) -> bool:
        """True for an email address."""
        return "@" in self.text


class NameInvalid(ValueError):
    """The text can be no name, whatever a role allows."""


def read_name(text: str) -> Written:
    """Take a name apart. Raises NameInvalid.

    A wildcard is one `*` in the first label (RFC 6125, section 6.4.3), and not in an email address.
    """
    if _CONTROL.search(text):
        raise NameInvalid("a name has no control characters")
    _, at, domain = text.lower().rpartition("@")
    if text.count("@") > 1:
        raise NameInvalid("an email address has one @")
    if "*" not in domain:
        return Written(text, domain, domain if at else "")
    label, _, host = domain.partition(".")
    if domain.count("*") > 1 or "*" in host:
        raise NameInvalid("a wildcard is one * in the first label")
    if at:
        raise NameInvalid("an email address has no wildcard")
    return Written(text, host, wildcard=label)


def to_ascii(text: str) -> str:
    """A host name as DNS has it. Raises NameInvalid for a label that is empty or too long, or cannot be written so."""
    if not text.isascii():
        try:
            text = idna.encode(text, uts46=True).decode()
        except (idna.IDNAError, UnicodeError):
            raise NameInvalid(f'idna: invalid label "{text}"') from None
    if len(text) > HOST_CHARACTERS_MAX or _LABELS.fullmatch(text) is None:
        raise NameInvalid(f'idna: invalid label "{text}"')
    return text


def is_host(text: str) -> bool:
    """True for a host name in ASCII, also one that begins with `*.`."""
    return len(text) <= HOST_CHARACTERS_MAX and _is_host(text)


@lru_cache(maxsize=_HOSTS_MAX)
def _is_host(text: str) -> bool:
    return _HOST.fullmatch(text) is not None


def is_wild_label(label: str) -> bool:
    """True for a first label with one `*`: `*`, `web*`, `*-1`, `w*b`."""
    return len(label) <= LABEL_CHARACTERS_MAX and _WILD_LABEL.fullmatch(label) is not None


def read_address(text: str) -> IPv4Address | IPv6Address | None:
    """An IP address, if the text is one."""
    if ":" not in text and not text[-1:].isdigit():
        return None  # nearly every name: the library takes 30 us to say so
    try:
        return None if "%" in text else ip_address(text)
    except ValueError:
        return None


def written_address(text: str) -> str:
    """An IP address in the one way in which certificates are compared; "" if the text is none."""
    address = read_address(text)
    return "" if address is None else str(address)
