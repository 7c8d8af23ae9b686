"""The request fields whose names are converted for the certificate. `denied_parameters` applies to the result too."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from strongroom_node.engines.pki.role_policy import parse_other_san
from strongroom_node.engines.pki.x509.policies import parse_oid
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import StringList, Text
from strongroom_node.sdk.internal.converted_fields import AddressField, ConvertedField
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText
from strongroom_node.sdk.names.hosts import NameInvalid, to_ascii

_PUNYCODE_PREFIX: Final = "xn--"
_COMPARISONS_PER_IDNA_CHARACTER: Final = 130
"""Converting a character takes up to 8 us. The limit of a policy check thus allows 100 names of 70 characters."""


class _HostField(AddressField):
    __slots__ = ()

    def list_spellings(self, item: str, _data: Mapping[str, Any], /) -> list[str]:
        """Return an internationalized name in Punycode and in Unicode, after the mapping of UTS 46."""
        if not _is_internationalized(item):
            return [self.canonicalize(item)]
        mailbox, at_sign, domain = item.rpartition("@")
        try:
            host = to_ascii(domain).lower()
        except NameInvalid:
            return []
        return [mailbox + at_sign + each for each in (host, ".".join(map(_decode_label, host.split("."))))]

    def estimate_comparisons(self, items: list[str], patterns: list[str]) -> int:
        """Add the cost of IDNA."""
        characters = sum(map(len, filter(_is_internationalized, items)))
        return super().estimate_comparisons(items, patterns) + characters * _COMPARISONS_PER_IDNA_CHARACTER


def _is_internationalized(name: str) -> bool:
    return not name.isascii() or _PUNYCODE_PREFIX in name.lower()


def _decode_label(label: str) -> str:
    if label.startswith(_PUNYCODE_PREFIX):
        with suppress(UnicodeError):
            return label.removeprefix(_PUNYCODE_PREFIX).encode().decode("punycode")
    return label


class CommonName(_HostField, Text):
    """A host name, an email address, an IP address or free text."""

    __slots__ = ()


class NameList(_HostField, CommaSeparatedText):
    """A comma-separated list of names, to which `max_items` applies."""

    __slots__ = ()
    is_comma_separated = True


class OtherSANList(ConvertedField, StringList):
    """A list of otherName SANs."""

    __slots__ = ()

    def canonicalize(self, text: str) -> str:
        """Return the SAN with one notation of its OID and its type."""
        try:
            oid, value = parse_other_san(text)
            return f"{oid if '*' in oid else parse_oid(oid).dotted_string};UTF8:{value}"
        except NameInvalid, BadRequest:
            return text
