"""Rules for names: of roles and keys in URLs, and of people who log in."""

import re
import unicodedata
from collections.abc import Callable
from typing import Final

from strongroom_node.sdk.errors import UnsupportedPath

NAME_CHARACTERS_MAX: Final = 256
_NAME: Final = re.compile(r"\w([\w.-]*\w)?", re.ASCII)
_PASSED_OVER: Final = re.compile("[\u034f\u1806\u180b-\u180d\ufe00-\ufe0f\ufffc]")
"""Printable characters that directories ignore when they compare names (RFC 4518, section 2.2)."""

_SHARP_S_MAX: Final = 3
"""Occurrences of `ss` in a name that are also tried as `ß`; each doubles the number of lookups."""

PATH_MARKS: Final = "/+*"
"""Characters with a meaning in policy paths. Values that callers choose must not bring them into a templated path."""
NAME_MARKS: Final = "*?,/+ "
"""Characters with a meaning in lists and patterns of names, here and in programs such as SSH clients."""


def is_name(name: str) -> bool:
    """True for ASCII letters, digits and `_`, with `.` and `-` inside."""
    return len(name) <= NAME_CHARACTERS_MAX and _NAME.fullmatch(name) is not None


def checked_name(name: str) -> str:
    """The name itself. Raises UnsupportedPath for an invalid one, so that none can leave its folder of the store."""
    if not is_name(name):
        raise UnsupportedPath
    return name


def without_accents(text: str) -> str:
    """The text as Active Directory compares it, but for case: `josé` is `jose` there (MS-ADTS, section 6.5)."""
    if text.isascii():
        return text
    return "".join([letter for letter in unicodedata.normalize("NFKD", text) if not unicodedata.combining(letter)])


def lower_case(username: str) -> str:
    """The one lower case of a name that people type: a small sigma has two forms, and either may have been typed."""
    return username.replace("\u03c2", "\u03a3").replace("\u03c3", "\u03a3").lower()


def fold_case(username: str) -> str:
    """Fold a name's case as LDAP directories do (RFC 4518, section 2.2), so that `Straße` becomes `strasse`."""
    return lower_case(unicodedata.normalize("NFKC", username.casefold()))


def list_equivalent_spellings(username: str) -> tuple[str, ...]:
    """List lower-case spellings with the same folded form: the typed one, the folded one, then those with `ß`."""
    first, *rest = fold_case(username).split("ss", _SHARP_S_MAX)
    spellings = [first]
    for part in rest:
        spellings = [start + letters + part for start in spellings for letters in ("ss", "ß")]
    return tuple(dict.fromkeys((lower_case(username), *spellings)))


def former_spellings(username: str) -> tuple[str, ...]:
    """How identity may have named somebody who typed their name in capitals, or with the other sigma.

    It lowers letter by letter, where a sigma at the end of a word has a form of its own.
    """
    return tuple(each for each in (username, username.upper()) if lower_case(each) == lower_case(username))


def kept_spellings(key: str, next_after: Callable[[str], list[str]]) -> list[str]:
    """A percent-encoded name in lower case, then its spellings with other small sigmas that may be kept.

    Any may differ: `lower` makes `νικοσ.παππας` of capitals. `next_after` lists the next key that is kept, so that only
    beginnings of kept names are followed.
    """
    first, *rest = key.replace("%CF%82", "%CF%83").split("%CF%83")
    found = [first]
    for part in rest:
        begun = [each for each in found if any(kept.startswith(each) for kept in next_after(each))]
        found = [each + sigma + part for each in begun for sigma in ("%CF%82", "%CF%83")]
    return list(dict.fromkeys((key, *found)))


def is_plain(username: str) -> bool:
    """True for a user name without spaces around it and without characters that have a simpler form.

    Directories take ` ann`, `ann ` and full-width letters for `ann`. Here each would be another person, with an
    entity, second factors and a count of failed logins of their own.
    """
    if not (0 < len(username) <= NAME_CHARACTERS_MAX and username.isprintable()) or _PASSED_OVER.search(username):
        return False
    return " ".join(username.split()) == unicodedata.normalize("NFKC", username)
