"""Which transit keys a client may cache for encryption, and for how long. The server's rule for `trim` relies on it."""

from typing import Final

CACHE_SECONDS_MAX: Final = 3600
"""The longest time for which a client uses a key that has been revoked, retired or deleted."""

CACHEABLE_CIPHERS: Final = frozenset({"aes128-gcm96", "aes256-gcm96"})
