"""Keep a configuration write from redirecting a credential that its caller cannot read.

A *recipient* is a server to which a mount sends a credential, with the TLS settings that identify that server.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from enum import IntEnum

from strongroom_client.common.urls import is_https
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Request


class Protection(IntEnum):
    """How TLS protects a connection, from the weakest to the strongest."""

    PLAINTEXT = 0
    OPPORTUNISTIC = 1  # TLS only if the server offers it
    UNVERIFIED = 2
    VERIFIED_CHAIN = 3
    VERIFIED_HOST = 4


@dataclass(frozen=True, slots=True)
class Recipient:
    """A server that receives a credential. Empty `ca_certificates` stand for the system's CAs."""

    address: object
    protection: Protection = Protection.PLAINTEXT
    ca_certificates: str = ""
    server_name: str = ""

    @classmethod
    def from_url(cls, url: str, ca_certificates: str = "") -> Recipient:
        """Return the recipient at a normalized HTTP or HTTPS URL."""
        return cls(url, Protection.VERIFIED_HOST if is_https(url) else Protection.PLAINTEXT, ca_certificates)

    def is_as_safe_as(self, previous: Recipient) -> bool:
        """Return whether this recipient lets no party see the credential that `previous` has excluded."""
        if self.address != previous.address or self.protection < previous.protection:
            return False
        has_same_cas = self.ca_certificates.split() == previous.ca_certificates.split()
        is_same_identity = has_same_cas and self.server_name == previous.server_name
        return is_same_identity or previous.protection < Protection.VERIFIED_CHAIN


def require_sudo_for_new_recipients(
    request: Request, before: Collection[Recipient], after: Iterable[Recipient], credential: str, remedy: str = ""
) -> None:
    """Raise BadRequest if a caller without `sudo` adds a recipient, or weakens the TLS of one.

    Call this for a credential that the write neither provides nor removes, before anything connects. `credential` is
    the field in which the caller can provide it. Otherwise it is a description, and `remedy` says what to do instead.
    """
    if request.has_sudo:
        return
    for recipient in after:
        if any(map(recipient.is_as_safe_as, before)):
            continue
        is_same_server = any(recipient.address == previous.address for previous in before)
        change = "with weaker TLS, or with trust in another CA or name" if is_same_server else "to a new address"
        subject = credential if remedy else f"the stored {credential}"
        raise BadRequest(
            f"this write would send {subject} {change}: "
            f"{remedy or f'provide {credential} in the same write'}, or use a token with sudo on {request.path}"
        )
