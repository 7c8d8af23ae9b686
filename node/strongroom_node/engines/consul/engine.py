"""A Consul mount: its configuration, and its client for Consul's ACL API.

Source: https://developer.hashicorp.com/consul/api-docs/acl/tokens
"""

import re
import ssl
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from strongroom_client.common.urls import is_https
from strongroom_node.sdk.api import (
    BadRequest,
    Engine,
    MountContext,
    Records,
    SystemRejected,
    SystemUnreachable,
    WebClient,
    WebRequestFailed,
    WebResponse,
    create_tls_context,
    parse_base_url,
)
from strongroom_node.sdk.concurrency.throttling import retry_throttled
from strongroom_node.sdk.crypto.certificates import load_certificate
from strongroom_node.sdk.web.status import require_available

REASON_CHARACTERS_MAX: Final = 256
INVALID_TLS_MESSAGE: Final = "ca_cert is not a certificate, or client_key does not match client_cert"
UNIX_PREFIX: Final = "unix://"

_OUTAGE_MESSAGE_PATTERN: Final = re.compile(
    r"leader|no known consul servers|no path to datacenter|failed to get conn|connection|timed? ?out|EOF|legacy mode"
    r"|deadline (?:exceeded|reached)|context canceled|broken pipe|no route to host|network is unreachable"
    r"|(?:session|already) shutdown|stream closed",
    re.IGNORECASE,
)
"""Error texts that indicate an outage. Consul also responds with 500 to an invalid request; only the text differs."""
_QUOTED_TEXT_PATTERN: Final = re.compile(r'"[^"]*"')


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The address of a Consul agent, and the engine's own token."""

    address: str
    scheme: str = "http"
    token: str = ""
    ca_cert: str = ""
    client_cert: str = ""
    client_key: str = ""

    @property
    def base_url(self) -> str:
        """Return the agent's URL. As in Consul's clients, `https://` in the address overrides `scheme`."""
        if self.address.startswith(UNIX_PREFIX):
            return "http://localhost"
        scheme = "https" if is_https(self.address) else self.scheme
        return parse_base_url(f"{scheme}://{re.sub('(?i)^https?://', '', self.address)}")

    @property
    def has_certificates(self) -> bool:
        """Return whether any TLS setting is present."""
        return bool(self.ca_cert or self.client_cert or self.client_key)

    def create_tls_context(self) -> ssl.SSLContext:
        """Create the TLS context. Raises ValueError for an invalid certificate or key."""
        context = create_tls_context(self.ca_cert)
        if self.client_cert or self.client_key:
            load_certificate(context, self.client_cert, self.client_key)
        return context

    def __repr__(self) -> str:
        """Omit the token and the key."""
        return f"<Config {self.address}>"


ACCESS_CONFIG: Final = Records("config/access", Config)


class ConsulEngine(Engine):
    """A Consul mount, with its connections to the agent."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self._client = WebClient()
        self._tls: tuple[Config, ssl.SSLContext] | None = None

    def get_config(self) -> Config:
        """Return the configuration. Raises BadRequest if there is none."""
        config = ACCESS_CONFIG.get(self.view)
        if config is None:
            raise BadRequest("access credentials for the backend itself haven't been configured; write config/access")
        return config

    async def send_request(
        self, config: Config, method: str, path: str, query: Mapping[str, str], body: Any = None
    ) -> WebResponse:
        """Send a request without its empty query parameters, and retry it if it is throttled.

        Raises SystemThrottled or SystemUnreachable.
        """
        return await retry_throttled(lambda: self._send_once(config, method, path, query, body))

    async def _send_once(
        self, config: Config, method: str, path: str, query: Mapping[str, str], body: Any
    ) -> WebResponse:
        is_socket = config.address.startswith(UNIX_PREFIX)
        parameters = urlencode({name: value for name, value in query.items() if value})
        url = f"{config.base_url}/v1/{path}?{parameters}".removesuffix("?")
        headers = {"Content-Type": "application/json"} | ({"X-Consul-Token": config.token} if config.token else {})
        try:
            response = await self._client.send_request(
                method,
                url,
                headers=headers,
                body=None if body is None else msgspec.json.encode(body),
                tls=await self._get_tls_context(config) if is_https(url) else None,
                unix_socket=config.address.removeprefix(UNIX_PREFIX) if is_socket else "",
            )
        except WebRequestFailed as error:
            raise SystemUnreachable(str(error)) from None
        if response.status >= 400:
            reason = describe_failure(response, config)
            # Consul also responds to invalid input with 500.
            if response.status != 500 or _OUTAGE_MESSAGE_PATTERN.search(_QUOTED_TEXT_PATTERN.sub("", reason)):
                is_throttled = response.status == 503 and b"rate limit exceeded" in response.body
                require_available(response, reason=reason, is_throttled=is_throttled)
        return response

    async def _get_tls_context(self, config: Config) -> ssl.SSLContext:
        if self._tls is None or self._tls[0] != config:
            try:
                self._tls = config, await self.system.run_blocking(config.create_tls_context)
            except ValueError:  # report an outage, so that revocations wait until the configuration is valid
                raise SystemUnreachable(f"{INVALID_TLS_MESSAGE}; correct config/access") from None
        return self._tls[1]

    async def close(self) -> None:
        """Close the connections."""
        await self._client.close()


def describe_failure(response: WebResponse, config: Config) -> str:
    """Return the status and the first line of a response, without the engine's token."""
    text = response.body.decode(errors="replace").strip().partition("\n")[0]
    text = text.replace(config.token, "[token]") if config.token else text
    return f"status {response.status}: {text[:REASON_CHARACTERS_MAX]}".removesuffix(": ")


def build_rejection_error(response: WebResponse, config: Config) -> SystemRejected:
    """Return the error for a response that rejects the engine's own token, or that is not from Consul."""
    if response.status in {401, 403}:
        hint = 'ACLs must be enabled, and the token needs acl = "write"'
        return SystemRejected(
            f"Consul rejected the token in config/access ({hint}): {describe_failure(response, config)}"
        )
    return SystemRejected(f"the address in config/access does not point to Consul's ACL API: status {response.status}")
