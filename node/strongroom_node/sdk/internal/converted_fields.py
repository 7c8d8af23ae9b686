"""Fields whose handler acts on another value than the one that was sent, so that policies must check both. No I/O."""

from collections.abc import Mapping
from ipaddress import IPv6Address
from typing import Any, Final

from strongroom_node.sdk.fields import Field, StringList, Text

_COMPARISONS_PER_ADDRESS: Final = 250
"""Parsing and formatting an IPv6 address takes about 15 us."""


class ConvertedField(Field):
    """A mixin, which precedes the field's public type. `data` is a request's parameters before their validation."""

    __slots__ = ()

    def find_fallback(self, _data: Mapping[str, Any], /) -> str:
        """Return the value that the handler takes from another parameter because this one is empty, or ""."""
        return ""

    def canonicalize(self, text: str) -> str:
        """Return the canonical form of an item or a policy's value. Return invalid text and globs unchanged."""
        return text

    def list_spellings(self, item: str, _data: Mapping[str, Any], /) -> list[str]:
        """Return the other texts with which a policy can name what the handler converts an item to."""
        return [self.canonicalize(item)]

    def estimate_comparisons(self, items: list[str], patterns: list[str]) -> int:
        """Return the cost of converting these texts, in the unit of the limit on a policy check."""
        return _COMPARISONS_PER_ADDRESS * sum(":" in text for text in (*items, *patterns))


class AddressField(ConvertedField):
    """A mixin for items that may be IP addresses. Only IPv6 has several valid notations."""

    __slots__ = ()

    def canonicalize(self, text: str) -> str:
        """Return an address in its shortest notation without a zone. An IPv4-mapped address becomes IPv4."""
        if ":" not in text:
            return text
        try:
            address = IPv6Address(text.strip().partition("%")[0])
        except ValueError:
            return text
        return str(address.ipv4_mapped or address)


class AddressText(AddressField, Text):
    """An IP address."""

    __slots__ = ()


class AddressList(AddressField, StringList):
    """A list of IP addresses."""

    __slots__ = ()
