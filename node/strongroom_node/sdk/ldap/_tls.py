"""The LDAP servers that receive `bindpass`, and how TLS protects it. See `sdk/internal/_recipients.py`."""

from strongroom_node.sdk.internal._recipients import Protection, Recipient
from strongroom_node.sdk.ldap.settings import Settings


def list_recipients(settings: Settings) -> list[Recipient]:
    """Return a recipient for each server in `url`."""
    tls_protection = Protection.UNVERIFIED if settings.insecure_tls else Protection.VERIFIED_HOST
    return [
        Recipient(
            (address.host, address.port),
            tls_protection if address.has_tls or settings.starttls else Protection.PLAINTEXT,
            settings.certificate,
        )
        for address in settings.addresses()
    ]
