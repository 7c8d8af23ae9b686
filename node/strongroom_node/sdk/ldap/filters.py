"""LDAP search filter strings (RFC 4515), with Vault's template syntax."""

import re
from collections.abc import Mapping
from typing import Final

from strongroom_node.gotemplate import BUILTINS, EvaluationBudget, Evaluator, MissingKey, TemplateError, parse
from strongroom_node.gotemplate.values import StringMap
from strongroom_node.sdk.ldap.ber import OCTETS, SEQUENCE, encode_boolean, encode_element

FILTER_CHARACTERS_MAX: Final = 8192
DEPTH_MAX: Final = 32
_TEMPLATE_STEPS_MAX: Final = 10_000
"""Maximum evaluation steps of a template, which every login renders.

The limit is sufficient for a filter of the maximum length that consists only of field references.
"""

_SET_OPERATOR_TAGS: Final = {"&": 0xA0, "|": 0xA1}
_NOT: Final = 0xA2
_SUBSTRINGS: Final = 0xA4
_PRESENT: Final = 0x87
_EXTENSIBLE: Final = 0xA9
_COMPARISONS: Final = {"=": 0xA3, ">=": 0xA5, "<=": 0xA6, "~=": 0xA8}

_ITEM: Final = re.compile(r"([A-Za-z0-9.;_-]+)(=|>=|<=|~=)([^()]*)")
_EXTENSIBLE_MATCH: Final = re.compile(r"([A-Za-z0-9.;_-]*)(:dn)?(?::([A-Za-z0-9.-]+))?:=([^()]*)")
_ESCAPE: Final = re.compile(rb"\\([0-9A-Fa-f]{2})?")
_TEMPLATE_ACTION: Final = re.compile(r"\{\{([^{}]*)\}\}")
_UNESCAPED_BYTES: Final = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_@.")


class FilterInvalid(ValueError):
    """The string is not a valid search filter, or a template uses an unknown name."""


def escape(value: str) -> str:
    """Escape a value so that it is literal anywhere in a filter or a distinguished name (RFC 4514 and 4515)."""
    return "".join(
        chr(byte) if byte in _UNESCAPED_BYTES else f"\\{byte:02x}" for byte in value.encode("utf-8", "replace")
    )


def fill(template: str, values: Mapping[str, str]) -> str:
    """Render a Go template whose fields are these values, escaped. Raises FilterInvalid."""
    fields = StringMap({name: escape(value) for name, value in values.items()})
    try:
        try:
            tree = parse(template, BUILTINS)
        except TemplateError:
            return _render_legacy_filter(template, fields)
        return Evaluator(tree, BUILTINS, EvaluationBudget(_TEMPLATE_STEPS_MAX, 1 << 20), MissingKey.ERROR).render(
            fields
        )
    except (TemplateError, KeyError) as error:
        raise FilterInvalid(f"invalid search filter template; the available fields are {', '.join(values)}") from error


def _render_legacy_filter(template: str, fields: Mapping[str, str]) -> str:
    """Render a stored filter that Go rejects but earlier releases accepted: `{{Username}}`, or a stray `{{`."""
    return _TEMPLATE_ACTION.sub(lambda action: fields[action[1].strip("- \t\r\n").removeprefix(".")], template)


def encode(text: str) -> bytes:
    """Encode a filter string as BER. Raises FilterInvalid."""
    text = text.strip()
    if len(text) > FILTER_CHARACTERS_MAX:
        raise FilterInvalid(f"the search filter exceeds {FILTER_CHARACTERS_MAX} characters")
    encoded_filter, end = _parse_filter(text, 0, 0)
    if end != len(text):
        raise FilterInvalid("the search filter has trailing characters")
    return encoded_filter


def _parse_filter(text: str, offset: int, depth: int) -> tuple[bytes, int]:
    """Parse the filter that starts at an offset, and return its encoding and its end offset."""
    if depth > DEPTH_MAX:
        raise FilterInvalid(f"the search filter exceeds {DEPTH_MAX} levels of nesting")
    if not text.startswith("(", offset):
        raise FilterInvalid("a search filter must start with a parenthesis")
    offset += 1
    operator = text[offset : offset + 1]
    if operator == "!":
        encoded, offset = _parse_filter(text, offset + 1, depth + 1)
        encoded = encode_element(_NOT, encoded)
    elif operator in _SET_OPERATOR_TAGS:
        parts: list[bytes] = []
        offset += 1
        while text.startswith("(", offset):
            part, offset = _parse_filter(text, offset, depth + 1)
            parts.append(part)
        encoded = encode_element(_SET_OPERATOR_TAGS[operator], *parts)
    else:
        encoded, offset = _parse_item(text, offset)
    if not text.startswith(")", offset):
        raise FilterInvalid("the search filter has an unclosed parenthesis")
    return encoded, offset + 1


def _parse_item(text: str, offset: int) -> tuple[bytes, int]:
    match = _ITEM.match(text, offset)
    if match is None:
        return _parse_extensible_match(text, offset)
    name, comparison, value = encode_element(OCTETS, match[1].encode()), match[2], match[3]
    if comparison != "=" or "*" not in value:
        return encode_element(
            _COMPARISONS[comparison], name, encode_element(OCTETS, _unescape_value(value))
        ), match.end()
    if value == "*":
        return encode_element(_PRESENT, match[1].encode()), match.end()
    first, *middle, last = value.split("*")
    parts = [(0x80, first), *((0x81, part) for part in middle), (0x82, last)]  # initial, any, final
    substrings = [encode_element(tag, _unescape_value(part)) for tag, part in parts if part]
    return encode_element(_SUBSTRINGS, name, encode_element(SEQUENCE, *substrings)), match.end()


def _parse_extensible_match(text: str, offset: int) -> tuple[bytes, int]:
    """Parse an extensible match, such as `(memberOf:1.2.840.113556.1.4.1941:=cn=...)`."""
    match = _EXTENSIBLE_MATCH.match(text, offset)
    if match is None or not (match[1] or match[3]):
        raise FilterInvalid("an item of the search filter is not a valid comparison")
    # The BER tags 0x81 to 0x84 are matchingRule, type, matchValue and dnAttributes (RFC 4511, section 4.5.1).
    encoded_elements = [encode_element(0x81, match[3].encode())] if match[3] else []
    if match[1]:
        encoded_elements.append(encode_element(0x82, match[1].encode()))
    encoded_elements.append(encode_element(0x83, _unescape_value(match[4])))
    if match[2]:
        encoded_elements.append(b"\x84" + encode_boolean(True)[1:])
    return encode_element(_EXTENSIBLE, *encoded_elements), match.end()


def _unescape_value(value: str) -> bytes:

    def decode_escape(escaped: re.Match[bytes]) -> bytes:
        if escaped[1] is None:
            raise FilterInvalid("a backslash in a search filter must be followed by two hexadecimal digits")
        return bytes.fromhex(escaped[1].decode())

    return _ESCAPE.sub(decode_escape, value.encode("utf-8", "replace"))
