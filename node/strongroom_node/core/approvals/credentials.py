"""Mask the credentials that a safe field of a pending request has by mistake. No I/O.

The requester chooses the text, and could disguise a rule, a statement or a host as a credential. No mask therefore
covers a host, or a character that ends a string, a comment or a list item. Masking a value again changes nothing.
"""

import re
from typing import Any, Final

REDACTED: Final = "<redacted>"

ADDRESSES_MAX: Final = 1000
"""A field with more addresses is masked as ordinary text. Parsing this many takes about 5 ms."""

_LINE_BREAK: Final = r"(?>(?:\s|\\[rn]){0,100})"
_PRIVATE_KEY: Final = re.compile(
    rf"""
    (-----BEGIN\ [A-Z ]{{0,20}}PRIVATE\ KEY(?:\ BLOCK)?-----
     (?:\s++[\w-]{{1,20}}:\ .{{0,100}}+){{0,4}}{_LINE_BREAK})  # with headers, such as DEK-Info
    (?:{_LINE_BREAK}[A-Za-z0-9+/=]{{32,}}+)+  # lines that are too long to be keywords
    (?:{_LINE_BREAK}(?![A-Za-z]{{1,16}}+[^A-Za-z0-9+/=])  # a short last line, unless it may be a keyword
     [A-Za-z0-9+/=]++(?={_LINE_BREAK}(?:-----END|=)))?
    """,
    re.VERBOSE,
)
_PASSWORD_RUN: Final = r"[\w.~%!&*+=:^|?#-]*+"
_URL_PASSWORD: Final = re.compile(rf"(://[^\s/@:]*+:)(?!@){_PASSWORD_RUN}\$?{_PASSWORD_RUN}(?=@)")
"""A password in a URL within any text. Two dollar signs could end a string of PostgreSQL."""

_ADDRESS_SEPARATOR: Final = re.compile(r",(?=[^,:@*]*+[:@*])")
_ADDRESS: Final = re.compile(r"([^/?#@]*+//)?([^/?#\\]*+)(.*)", re.DOTALL)
_USER_WITH_PASSWORD: Final = re.compile(r"(?!\s*+https?:)[^:,\[]*+:[^a-z,]*+[a-z]", re.IGNORECASE)
_QUERY_OR_FRAGMENT: Final = re.compile(r"([?#]).+", re.DOTALL)


def mask_credentials(value: Any, *, is_address: bool) -> Any:
    """Mask private keys and passwords of URLs, and in an address also the user name, the query and the fragment."""
    is_address = is_address and str(value).count(",") < ADDRESSES_MAX
    if isinstance(value, list):
        return [mask_credentials(item, is_address=is_address) for item in value]
    if isinstance(value, dict):
        return {key: mask_credentials(item, is_address=is_address) for key, item in value.items()}
    if not isinstance(value, str):
        return value
    text = _PRIVATE_KEY.sub(rf"\1{REDACTED}", value)
    if not is_address:
        return _URL_PASSWORD.sub(rf"\1{REDACTED}", text)
    may_have_password = "@" in text
    return ",".join(_mask_address(each, may_have_password=may_have_password) for each in _ADDRESS_SEPARATOR.split(text))


def _mask_address(address: str, *, may_have_password: bool) -> str:
    scheme, authority, rest = _ADDRESS.findall(address)[0]
    if "@" in authority:
        authority = f"{REDACTED}@{authority.rpartition('@')[2]}"
    elif may_have_password and _USER_WITH_PASSWORD.match(authority):
        # No port has a letter, so this is the start of a password with an unescaped delimiter.
        authority = REDACTED
        rest = rest[rest.rfind("@") :] if "@" in rest else ""
    # The remaining password is one after a backslash, as in `DOMAIN\user`, or that of a URL in the path.
    return _URL_PASSWORD.sub(rf"\1{REDACTED}", scheme + authority + _QUERY_OR_FRAGMENT.sub(rf"\1{REDACTED}", rest))
