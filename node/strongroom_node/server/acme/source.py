"""The ACME certificates of all listeners, as a source for `ListenerCertificateRenewer`."""

from collections.abc import Callable, Sequence
from contextlib import suppress

from strongroom_client.common.paths import list_matching, path_exists
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.sdk.acme.resources import list_dns_names
from strongroom_node.server.acme.certificate import ACMECertificate
from strongroom_node.server.acme.responder import ChallengeResponder
from strongroom_node.server.acme.settings import ACMESettings, load_acme_settings
from strongroom_node.server.certificates import CHECK_INTERVAL_SECONDS_MAX, is_self_signed, load_stored_certificate
from strongroom_storage.files import replace_file


class ACMESource:
    """Orders and renews without the core, so that it works on a sealed or uninitialized node."""

    def __init__(self, reload: Callable[[], object], now: Callable[[], float]) -> None:
        """Create a source without certificates. `reload` makes the listeners reread their files."""
        self._reload = reload
        self._now = now
        self._settings_by_listener: dict[str, ACMESettings] = {}
        self._certificates: dict[ACMESettings, ACMECertificate] = {}
        self._responders: dict[tuple[str, int], ChallengeResponder] = {}

    def configure(self, listeners: Sequence[ListenerConfig]) -> None:
        """Apply the settings at the next check. Raises ConfigInvalid, and then changes nothing."""
        settings_by_address = load_acme_settings(listeners)
        self._settings_by_listener = {
            f"{listener.host}:{listener.port}": settings_by_address[listener.address]
            for listener in listeners
            if listener.uses_acme
        }
        for settings in settings_by_address.values():
            _copy_previous_certificate(settings)
        for certificate in self._certificates.values():
            certificate.reset_backoff()

    async def renew(self) -> float:
        """Check each certificate, and return the seconds until the next check."""
        configured = dict.fromkeys(self._settings_by_listener.values())
        for settings in self._certificates.keys() - configured:
            self._certificates.pop(settings).close()
        for settings in configured:
            if settings not in self._certificates:
                address = settings.challenge_address
                responder = self._responders.setdefault(address, ChallengeResponder(*address))
                self._certificates[settings] = ACMECertificate(settings, responder, self._reload, self._now)
        delays = [await certificate.check() for certificate in self._certificates.values()]
        return min(delays, default=CHECK_INTERVAL_SECONDS_MAX)

    def list_errors(self) -> dict[str, str]:
        """Return why each certificate was not renewed, by the label of its listener."""
        return {
            label: error
            for label, settings in self._settings_by_listener.items()
            if settings in self._certificates and (error := self._certificates[settings].describe_error())
        }

    def close(self) -> None:
        """Close the responders."""
        for certificate in self._certificates.values():
            certificate.close()


def _copy_previous_certificate(settings: ACMESettings) -> None:
    """After a change of the settings, keep serving the latest certificate for one of the names until it is replaced."""
    file = settings.certificate_file
    with suppress(OSError):  # the bootstrap certificate reports an unusable directory
        if path_exists(file):
            return
        candidates = [
            (certificate.not_valid_after_utc, other_file)
            for other_file in list_matching(file.parent, "acme-*.pem")
            if (certificate := load_stored_certificate(other_file)) is not None
            and not is_self_signed(certificate)
            and not set(settings.names).isdisjoint(list_dns_names(certificate))
        ]
        if candidates:
            replace_file(file, max(candidates)[1].read_bytes())
