"""Verify a node's certificate as its peers do when they join.

A node does not know which CAs its clients trust. But if `retry_join` lists it beside other nodes, that stanza names a
CA and a host for its certificate. A single address may be that of a load balancer, which has its own certificate.
"""

import ssl
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.http.server.listener import Listener

_VALIDITY_ERRORS: Final = (9, 10)
"""OpenSSL's codes for "not yet valid" and "expired". These depend on the time, so another check reports them."""

_FLIGHTS_MAX: Final = 3  # the client has the certificate by then, even after a HelloRetryRequest


class CertificateTrust:
    """The result of the latest verification. Call `verify` whenever the certificate or `targets` have changed."""

    def __init__(self, targets: Sequence[JoinTarget]) -> None:
        self.targets = targets
        self.error = ""
        self.is_lost = False
        """Whether a new certificate has caused the error. Any other error may only mean that the stanza is wrong."""
        self._trusting_client: ssl.SSLContext | None = None  # the last one that accepted a certificate

    def verify(self, listeners: Iterable[Listener], api_addr: str) -> None:
        """Verify the certificate of the listener at `api_addr`, if a stanza says how."""
        targets = {target.api_address.rstrip("/"): target for target in self.targets}
        target = targets.pop(api_addr.rstrip("/"), None)
        if target is None or not (targets and target.ca_certificate):
            return
        url = urlsplit(api_addr)
        host = target.tls_server_name or url.hostname
        servers = [each.tls_context for each in listeners if each.tls_context and each.settings.port == url.port]
        for server in servers:
            client = target.create_tls_context()
            self.error = _find_verification_error(server, client, host)
            if not self.error:  # another listener may have the same port on loopback
                self._trusting_client = client
                break
        self.is_lost = (
            bool(self.error)
            and self._trusting_client is not None
            and all(_find_verification_error(server, self._trusting_client, host) for server in servers)
        )


def _find_verification_error(server: ssl.SSLContext, client: ssl.SSLContext, host: str | None) -> str:
    """Run a handshake in memory, and return why the client rejects the certificate, or ""."""
    requests, responses = ssl.MemoryBIO(), ssl.MemoryBIO()
    # Other errors, such as a rejected client certificate, say nothing about the server's.
    with suppress(ssl.SSLError, ValueError):
        client_side = client.wrap_bio(responses, requests, server_hostname=host)
        server_side = server.wrap_bio(requests, responses, server_side=True)
        for _ in range(_FLIGHTS_MAX):
            try:
                with suppress(ssl.SSLWantReadError):
                    client_side.do_handshake()
            except ssl.SSLCertVerificationError as error:
                return "" if error.verify_code in _VALIDITY_ERRORS else error.verify_message
            with suppress(ssl.SSLWantReadError):
                server_side.do_handshake()
    return ""
