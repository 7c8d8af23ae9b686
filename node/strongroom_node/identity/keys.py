"""Storage keys of identity records, under `identity/`.

entity/id/<id>                      record
entity/name/<name>                  ID | name in its original case
entity/merged/<id>                  ID of the entity that it was merged into
entity/group/<id>/<group>           the entity's groups
entity/joined/<id>                  written whenever the entity joins or leaves a group; may bound its group count
entity/offboarded/<id>              the latest offboarding; it outlives the entity
alias/id/<id>                       ID of the entity
alias/name/<accessor>/<name>        ID | ID of the entity; `alias_index.py` hashes some names
alias/salt                          the secret salt of those hashes
blocked-user/<accessor>/<name>      ID of the disabled entity that has lost this alias
group/id/<id>, group/name/<name>    as for entities
group/member/<id>/<entity>          the group's member entities; the value may name the membership's writer
group/size/<id>                     the member count in decimal, if a membership changed in storage format 4 or later
group/child/<id>/<group>            the group's member groups
group/parent/<id>/<group>           the group's parent groups
group-alias/id/<id>, group-alias/name/<accessor>/<name>
"""

import re
from hashlib import sha256
from typing import Final
from urllib.parse import quote

ENTITY: Final = "entity/id/"
ENTITY_NAME: Final = "entity/name/"
ENTITY_MERGED: Final = "entity/merged/"
ENTITY_OFFBOARDED: Final = "entity/offboarded/"
ENTITY_GROUP: Final = "entity/group/"
ENTITY_MEMBERSHIP_MARKER: Final = "entity/joined/"
ALIAS: Final = "alias/id/"
ALIAS_SALT: Final = "alias/salt"
ALIAS_NAME: Final = "alias/name/"
BLOCKED_USER: Final = "blocked-user/"
GROUP: Final = "group/id/"
GROUP_NAME: Final = "group/name/"
GROUP_MEMBER: Final = "group/member/"
GROUP_SIZE: Final = "group/size/"
GROUP_CHILD: Final = "group/child/"
GROUP_PARENT: Final = "group/parent/"
GROUP_ALIAS: Final = "group-alias/id/"
GROUP_ALIAS_NAME: Final = "group-alias/name/"

PRESENT: Final = b"1"
"""Placeholder value for keys whose existence is all that matters."""
WRITTEN_BY_LOGIN: Final = b"login"
WRITTEN_BY_SCIM: Final = b"scim"
"""Values under `GROUP_MEMBER`. A login may append `:ROLE`."""

_NAME_BYTES_MAX: Final = 200
_PLAIN_NAME: Final = re.compile(rf"[\w-][\w.-]{{0,{_NAME_BYTES_MAX - 1}}}", re.ASCII)
_UUID_CHARACTERS: Final = 36
_SUFFIX_CHARACTERS_MAX: Final = 32


def encode_name(name: str) -> str:
    """Encode a name as one key segment. Two names share a key only if they differ in case alone.

    A long name is hashed and given a prefix that percent-encoding never produces, so that a caller cannot choose a name
    that collides with another name's key.
    """
    if _PLAIN_NAME.fullmatch(name):  # a fifth of the time of `quote`
        return name.lower()
    lowercase = lowercase_name(name)
    quoted = quote(lowercase, safe="", errors="surrogatepass")
    if len(quoted) > _NAME_BYTES_MAX:
        return "!" + sha256(lowercase.encode("utf-8", "surrogatepass")).hexdigest()
    return quoted.replace(".", "%2E") if quoted in {".", ".."} else quoted or "!"


def lowercase_name(text: str) -> str:
    """Lowercase a name, except for letters that would then collide with other letters, such as the Kelvin sign.

    For names in paths, where such letters may be treated as equal, use `sdk.names.canonical.fold_name`.
    """
    return text.lower() if text.isascii() else "".join([_lowercase_character(character) for character in text])


def _lowercase_character(character: str) -> str:
    """Lowercase a character only if that is reversible: the Kelvin sign would become `k` and match another user."""
    lowercase = character.lower()
    return lowercase if lowercase.upper() == character else character


def is_uuid(text: str) -> bool:
    """Return whether the string has the form of the IDs that this server generates."""
    return len(text) == _UUID_CHARACTERS and text.isascii() and text.replace("-", "").isalnum()


def is_id(text: str) -> bool:
    """Return whether the string has the form of an ID. Other strings must not be used as IDs in a storage key.

    An ID that a takeover imported from OpenBao ends in a dot and the ID of its namespace.
    """
    uuid, dot, suffix = text.partition(".")
    return is_uuid(uuid) and (
        not dot or (len(suffix) <= _SUFFIX_CHARACTERS_MAX and suffix.isascii() and suffix.isalnum())
    )


def pack_pair(first: str, second: str) -> bytes:
    """Pack an ID and a second string into one value. An ID with a suffix has no fixed length, so it is delimited."""
    return (first + second if len(first) == _UUID_CHARACTERS else f"/{first}/{second}").encode()


def unpack_pair(value: bytes) -> tuple[str, str]:
    """Split a value built by `pack_pair` into its two parts."""
    text = value.decode()
    if text.startswith("/"):
        first, _, second = text[1:].partition("/")
        return first, second
    return text[:_UUID_CHARACTERS], text[_UUID_CHARACTERS:]
