"""Validation and normalization of role and key names in URLs, and of usernames."""

import re
import unicodedata
from collections.abc import Callable
from typing import Final
from urllib.parse import quote

from strongroom_node.sdk.errors import UnsupportedPath

NAME_CHARACTERS_MAX: Final = 256
_NAME: Final = re.compile(r"\w([\w.-]*\w)?", re.ASCII)
_IGNORED_CHARACTERS: Final = re.compile("[\u034f\u1806\u180b-\u180d\ufe00-\ufe0f\ufffc]")
"""Printable characters that LDAP directories ignore when they compare names (RFC 4518, section 2.2)."""

_SHARP_S_MAX: Final = 3
"""Maximum occurrences of `ss` in a name that are also tried as `ß`; each doubles the number of lookups."""

PATH_METACHARACTERS: Final = "/+*"
"""Characters with a meaning in policy paths. A caller-chosen value in a templated path must not contain them."""
NAME_METACHARACTERS: Final = "*?,/+ "
"""Characters with a meaning in lists and patterns of names, here and in programs such as SSH clients."""


def is_name(name: str) -> bool:
    """Return whether a name consists of ASCII letters, digits and `_`, with `.` and `-` allowed inside."""
    return len(name) <= NAME_CHARACTERS_MAX and _NAME.fullmatch(name) is not None


def validate_name(name: str) -> str:
    """Return the name, or raise UnsupportedPath if it is invalid, so that no name can escape its storage prefix."""
    if not is_name(name):
        raise UnsupportedPath
    return name


def encode_key_segment(name: str) -> str:
    """Encode any name as one segment of a storage key. `urllib.parse.unquote` reverses this."""
    return quote(name, safe="", errors="replace").replace(".", "%2E")


def strip_accents(text: str) -> str:
    """Strip accents, as Active Directory does to compare names: `josé` equals `jose` (MS-ADTS, section 6.5)."""
    if text.isascii():
        return text
    return "".join([letter for letter in unicodedata.normalize("NFKD", text) if not unicodedata.combining(letter)])


def lower_case(username: str) -> str:
    """Return the canonical lower case of a username, whichever of the two lowercase sigmas was typed."""
    return username.replace("\u03c2", "\u03a3").replace("\u03c3", "\u03a3").lower()


def fold_case(username: str) -> str:
    """Fold a name's case as LDAP directories do (RFC 4518, section 2.2), so that `Straße` becomes `strasse`."""
    return lower_case(unicodedata.normalize("NFKC", username.casefold()))


def list_equivalent_spellings(username: str) -> tuple[str, ...]:
    """List lower-case spellings with the same folded form: the typed one, the folded one, then those with `ß`."""
    first, *segments = fold_case(username).split("ss", _SHARP_S_MAX)
    spellings = [first]
    for segment in segments:
        spellings = [prefix + letters + segment for prefix in spellings for letters in ("ss", "ß")]
    return tuple(dict.fromkeys((lower_case(username), *spellings)))


def list_legacy_spellings(username: str) -> tuple[str, ...]:
    """Return the spellings that the identity store may hold for a name typed in capitals or with either sigma form.

    The identity store uses plain lowercasing, which gives a sigma at the end of a word its final form.
    """
    return tuple(spelling for spelling in (username, username.upper()) if lower_case(spelling) == lower_case(username))


def list_stored_spellings(key: str, list_next_key: Callable[[str], list[str]]) -> list[str]:
    """Return a percent-encoded lowercase name, followed by its sigma variants that may be stored.

    Each sigma of a stored name may have its final or its non-final form, because `str.lower` chooses the form from the
    surrounding characters, as in `νικοσ.παππας`. `list_next_key` returns the first stored key after its argument, so
    that only prefixes of stored names are explored.
    """
    first, *segments = key.replace("%CF%82", "%CF%83").split("%CF%83")
    stored_spellings = [first]
    for segment in segments:
        stored_prefixes = [
            spelling
            for spelling in stored_spellings
            if any(stored_name.startswith(spelling) for stored_name in list_next_key(spelling))
        ]
        stored_spellings = [
            spelling + sigma + segment for spelling in stored_prefixes for sigma in ("%CF%82", "%CF%83")
        ]
    return list(dict.fromkeys((key, *stored_spellings)))


def is_normalized_username(username: str) -> bool:
    """Return whether a username has no surplus spaces and no characters that Unicode normalization would change.

    LDAP directories treat ` ann`, `ann ` and full-width letters as `ann`. Here each would be a different user, with a
    separate entity, MFA enrollment and count of failed logins.
    """
    if not (0 < len(username) <= NAME_CHARACTERS_MAX and username.isprintable()) or _IGNORED_CHARACTERS.search(
        username
    ):
        return False
    return " ".join(username.split()) == unicodedata.normalize("NFKC", username)
