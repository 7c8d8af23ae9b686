"""The enums with which a `Path` declares how a secondary site handles it, and which namespace handles it.

They take effect only below `sys/` and `auth/token/`: a plugin cannot select a namespace, or bypass a secondary's rules.
"""

from enum import Enum, Flag, auto


class OnSecondary(Flag):
    """What a secondary site does with a request.

    A site is *stale* if it cannot prove that it is within `max_staleness` of the primary.
    """

    DEFAULT = 0
    """With `serve_reads`, serve a read and redirect anything else to the primary. Without it, reject the request."""
    LOCAL = auto()
    """Handle a request about this site's nodes, seal or storage locally.

    On a stale site, the caller needs a DR operation token.
    """
    OPERATION_TOKEN = auto()
    """With `LOCAL`: accept a DR operation token even if the site is not stale.

    The caller may also send the token in the request field `dr_operation_token`.
    """
    STALE_TOKENS = auto()
    """With `LOCAL`: accept the primary's tokens however stale this site is. Only for paths that a failover needs."""
    NO_REDIRECT = auto()
    """Reject a request that is not handled locally. It is meant for this site, so a redirect would be wrong."""
    READ_BY_PUT = auto()
    """With `OPERATION_TOKEN`: a request with the `dr_operation_token` field or its header counts as a read.

    Vault's CLI sends that field by PUT.
    """
    REKEY_ACCESS = auto()
    """With `LOCAL`: although unauthenticated, the path needs a token if the configuration requires one for rekeying."""


class NamespaceFrom(Enum):
    """How to select the namespace that handles a request. The result overrides the namespace that the request names."""

    CALLER = "caller"
    """The namespace that issued the caller's token."""
    TOKEN = "token"
    """The namespace that issued the token in the field `token`."""
    TOKEN_OR_CALLER = "token_or_caller"
    """Like `TOKEN`, or like `CALLER` if the field is empty."""
    LEASE = "lease"
    """The namespace of the lease in the field `lease_id`."""
    LEASE_IN_URL = "lease_in_url"
    """The namespace of the lease whose ID is at the end of the URL."""
    MOUNT_PATH = "mount_path"
    """The namespace of the caller's token, if the mount path at the end of the URL is inside that namespace."""
