"""How TLS protects the passwords that LDAP servers receive."""

from msgspec.structs import replace

from strongroom_node.sdk.internal.recipients import Protection, Recipient
from strongroom_node.sdk.internal.unused_certificates import reject_certificates_without_tls
from strongroom_node.sdk.ldap.settings import Settings


def list_recipients(settings: Settings, *other_urls: str) -> list[Recipient]:
    """Return a recipient for each server in `url`, and in the other URLs that are used with these settings."""
    tls_protection = Protection.UNVERIFIED if settings.insecure_tls else Protection.VERIFIED_HOST
    return [
        Recipient(
            (address.host, address.port),
            tls_protection if address.has_tls or settings.starttls else Protection.PLAINTEXT,
            settings.certificate,
        )
        for url in (settings.url, *filter(None, other_urls))
        for address in replace(settings, url=url).addresses()
    ]


def require_tls_for_certificates(settings: Settings, *other_urls: str) -> None:
    """Raise BadRequest if the settings have certificates, but no server uses TLS."""
    if all(recipient.protection is Protection.PLAINTEXT for recipient in list_recipients(settings, *other_urls)):
        reject_certificates_without_tls(
            "use ldaps:// in url or set starttls=true",
            certificate=settings.certificate,
            client_tls_cert=settings.client_tls_cert,
        )
