"""A Nomad mount: its configuration, and its client for Nomad's ACL API.

Source: https://developer.hashicorp.com/nomad/api-docs/acl/tokens
"""

import re
import ssl
from typing import Any, Final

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
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS
from strongroom_node.sdk.web.status import require_available

REASON_CHARACTERS_MAX: Final = 256
INVALID_TLS_MESSAGE: Final = "ca_cert is not a certificate, or client_key does not match client_cert"

_AUTHORIZATION_ERRORS: Final = re.compile(rb"ACL token (?:not found|expired)|Permission denied")
"""Authorization errors, which Nomad returns with 500 instead of 403 when one server forwards a request to another."""


class Config(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The address of a Nomad agent, and the engine's own token."""

    address: str
    token: str = ""
    max_token_name_length: int = 0
    ca_cert: str = ""
    client_cert: str = ""
    client_key: str = ""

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


class Token(msgspec.Struct, frozen=True, rename={"accessor_id": "AccessorID", "name": "Name", "secret_id": "SecretID"}):
    """A token in Nomad's responses. A listing omits the secret ID."""

    accessor_id: str
    name: str
    secret_id: str = ""

    def __repr__(self) -> str:
        """Omit the secret ID."""
        return f"<Token {self.accessor_id}>"


ACCESS_CONFIG: Final = Records("config/access", Config)


class NomadEngine(Engine):
    """A Nomad mount, with its connections to the agent."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self._client = WebClient()
        self._tls: tuple[Config, ssl.SSLContext] | None = None

    def get_config(self) -> Config:
        """Return the configuration. Raises BadRequest if there is none."""
        config = ACCESS_CONFIG.get(self.view)
        if config is None:
            raise BadRequest("the connection to Nomad is not configured; write config/access")
        return config

    async def send_request(self, config: Config, method: str, path: str, body: Any = None) -> WebResponse:
        """Send a request, and retry it if it is throttled. Raises SystemThrottled or SystemUnreachable."""
        return await retry_throttled(lambda: self._send_once(config, method, path, body))

    async def _send_once(self, config: Config, method: str, path: str, body: Any) -> WebResponse:
        url = f"{parse_base_url(config.address)}/v1/{path}"
        headers = {"Content-Type": "application/json"} | ({"X-Nomad-Token": config.token} if config.token else {})
        try:
            response = await self._client.send_request(
                method,
                url,
                headers=headers,
                body=None if body is None else msgspec.json.encode(body),
                tls=await self._get_tls_context(config) if is_https(url) else None,
                is_idempotent=method != "PUT",  # each PUT creates a token
            )
        except WebRequestFailed as error:
            raise SystemUnreachable(str(error)) from None
        if response.status >= 400 and not _AUTHORIZATION_ERRORS.search(response.body):  # those may come with a 500
            require_available(response, reason=describe_failure(response, config))
        return response

    async def _get_tls_context(self, config: Config) -> ssl.SSLContext:
        if self._tls is None or self._tls[0] != config:
            try:
                self._tls = config, await self.system.run_blocking(config.create_tls_context)
            except ValueError:  # reported as an outage, so that revocations wait for a valid configuration
                raise SystemUnreachable(f"{INVALID_TLS_MESSAGE}; correct config/access") from None
        return self._tls[1]

    async def close(self) -> None:
        """Close the connections."""
        await self._client.close()


def decode_response[T](response: WebResponse, response_type: type[T]) -> T:
    """Decode the body of a successful response.

    Raises SystemUnreachable if the body is invalid, because the outcome of the request is then unknown.
    """
    try:
        return msgspec.json.decode(response.body, type=response_type)
    except JSON_ERRORS:
        raise SystemUnreachable("the response is not from Nomad's ACL API; check config/access") from None


def describe_failure(response: WebResponse, config: Config) -> str:
    """Return the status and the text of a response on one line, without the engine's token."""
    text = response.body.decode(errors="replace")
    text = text.replace(config.token, "[token]") if config.token else text
    return f"status {response.status}: {' '.join(text[:REASON_CHARACTERS_MAX].split())}".removesuffix(": ")


def build_rejection_error(response: WebResponse, config: Config) -> SystemRejected:
    """Return the error for a response that rejects the engine's token or request, or that is not from Nomad."""
    if response.status in {400, 401, 403, 500}:
        hint = "ACLs must be enabled, and config/access needs a management token"
        return SystemRejected(f"Nomad rejected the request ({hint}): {describe_failure(response, config)}")
    return SystemRejected(f"the address in config/access does not point to Nomad's ACL API: status {response.status}")
