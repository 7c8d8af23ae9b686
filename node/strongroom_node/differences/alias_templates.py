"""Find the identity templates whose values a secret ID can set in Vault and OpenBao."""

import re
from typing import Final

# An OIDC template can read all metadata at once. A login always overwrites `role_name`.
_ALIAS_METADATA: Final = re.compile(rb"identity\.entity\.aliases\.([\w-]+)\.metadata(?!\.role_name\s*\}\})")


def find_metadata_accessors(text: bytes) -> set[str]:
    """Return the accessors of the mounts whose alias metadata a text reads, apart from the role's name."""
    return {accessor.decode() for accessor in _ALIAS_METADATA.findall(text)}
