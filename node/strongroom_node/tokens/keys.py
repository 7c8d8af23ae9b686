"""The storage prefixes of tokens, relative to their namespace."""

from typing import Final

TOKEN_PREFIX: Final = "token/"
TOKEN_ID_PREFIX: Final = TOKEN_PREFIX + "id/"
"""`token/id/<salted ID>`: the token entries."""
TOKEN_ACCESSOR_PREFIX: Final = TOKEN_PREFIX + "accessor/"
"""`token/accessor/<salted accessor>`: the index by accessor."""
TOKEN_PARENT_PREFIX: Final = TOKEN_PREFIX + "parent/"
"""`token/parent/<parent's salted ID>/<child's salted ID>`: the index of child tokens."""
