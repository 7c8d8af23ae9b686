"""A node's account at the CA, and the CA's clock."""

import asyncio
from collections.abc import Callable

import structlog

from strongroom_client.common.paths import path_exists
from strongroom_node.sdk.acme.client import ACMEClient
from strongroom_node.sdk.acme.errors import ACMEError, ACMERejected
from strongroom_node.sdk.acme.keys import AccountKey, PrivateKey, decode_key, generate_key, parse_key
from strongroom_node.sdk.acme.limits import CLOCK_TOLERANCE_SECONDS, DAY_SECONDS
from strongroom_node.sdk.web import create_tls_context
from strongroom_node.server.acme.settings import ACMESettings
from strongroom_node.server.certificates import store_key_pair

_log = structlog.get_logger("server")


class ListenerAccount:
    """The connection to the CA. Its methods raise ACMEError or OSError.

    Orders are scheduled by the CA's clock. A node whose own clock is ahead would find each new certificate due, and
    one whose clock is behind would let it expire.
    """

    def __init__(self, settings: ACMESettings, now: Callable[[], float]) -> None:
        self._settings = settings
        self._now = now
        self._client: ACMEClient | None = None
        self._clock_offset_seconds = 0.0
        self._compared_at = now()
        self.has_compared_clocks = False

    def read_ca_time(self) -> float:
        """Return the time on the CA's clock, as of the last comparison."""
        return self._now() + self._clock_offset_seconds

    @property
    def is_clock_stale(self) -> bool:
        """Return whether the clocks must be compared again: daily, and after a large step of the node's clock."""
        return abs(self._now() - self._compared_at) > DAY_SECONDS

    async def load_client(self) -> ACMEClient:
        """Return the client, without a request to the CA. A generated key is stored first."""
        if self._client is None:
            self._client = await asyncio.to_thread(self._create_client)
        return self._client

    async def load_directory(self) -> ACMEClient:
        """Fetch the directory, compare the clocks, and return the client."""
        self._compared_at = self._now()
        client = await self.load_client()
        await client.load_directory()
        offset_seconds = 0.0 if client.directory_time is None else client.directory_time - self._now()
        self._clock_offset_seconds = offset_seconds if abs(offset_seconds) > CLOCK_TOLERANCE_SECONDS else 0.0
        self.has_compared_clocks = True
        return client

    async def register(self) -> None:
        """Find the account, or create it. A CA may accept an external account binding only once."""
        client = await self.load_client()
        email = self._settings.email
        account = await client.find_account()
        if account is None:
            await client.register([email] if email else [], self._settings.binding)
        elif email and account.contact != (f"mailto:{email}",):
            try:
                await client.update_contacts([email])
            except ACMERejected as error:  # no reason to let the certificate expire
                _log.warning("tls_acme_email was not applied", reason=str(error))

    def _create_client(self) -> ACMEClient:
        settings = self._settings
        key = decode_key(settings.shared_account_key) if settings.shared_account_key else self._load_own_key()
        tls = create_tls_context(settings.ca_root_pem) if settings.ca_root_pem else None
        return ACMEClient(settings.directory_url, AccountKey(key), tls=tls)

    def _load_own_key(self) -> PrivateKey:
        file = self._settings.account_key_file
        if not path_exists(file):
            store_key_pair(file, generate_key("ec-256"), "")
        try:
            return parse_key(file.read_text(encoding="ascii", errors="ignore"))
        except ValueError as error:
            raise ACMEError(f"{file}: {error}; restore the file, or delete it to create a new account") from None
