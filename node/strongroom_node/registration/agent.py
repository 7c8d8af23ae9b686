"""A client for the local Consul agent."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import msgspec

from strongroom_client.common.pem_files import describe_path
from strongroom_client.common.urls import is_https
from strongroom_node.sdk import web

REQUEST_TIMEOUT_SECONDS: Final = 5.0


class ConsulRequestFailed(Exception):
    """The agent is unreachable or rejected a request. The message has no secrets; `status` is 0 without a response."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True, slots=True)
class ConsulAgent:
    """The agent's address and credentials. `token_file` is read for each request, so the token can be rotated."""

    base_url: str
    token: str = field(default="", repr=False)
    tls: ssl.SSLContext | None = None
    token_file: str = ""
    unix_socket: str = ""

    async def put(self, path: str, body: object = None) -> bytes:
        """Send a PUT and return the response body. Raises ConsulRequestFailed."""
        encoded = b"" if body is None else msgspec.json.encode(body)
        return (await self.send_request("PUT", path, encoded, REQUEST_TIMEOUT_SECONDS)).body

    async def get(self, path: str, wait_seconds: float = 0.0) -> bytes:
        """Send a GET and return the response body. `wait_seconds` extends the timeout. Raises ConsulRequestFailed."""
        return (await self.send_request("GET", path, None, REQUEST_TIMEOUT_SECONDS + wait_seconds)).body

    async def send_request(
        self,
        method: str,
        path: str,
        body: bytes | None,
        timeout_seconds: float,
        *,
        client: web.WebClient | None = None,
        bytes_max: int = web.RESPONSE_BYTES_MAX,
    ) -> web.WebResponse:
        """Send a request, using `client` if given. Raises ConsulRequestFailed unless the response has status 200."""
        token, address = self.token or self._read_token(), self.unix_socket or self.base_url
        headers = {"Content-Type": "application/json"} | ({"X-Consul-Token": token} if token else {})
        url = f"{self.base_url}/v1/{path}"
        try:
            response = await (client or web).send_request(
                method,
                url,
                headers=headers,
                body=body,
                tls=self.tls,
                timeout_seconds=timeout_seconds,
                bytes_max=bytes_max,
                unix_socket=self.unix_socket,
            )
        except web.WebRequestFailed as error:
            raise ConsulRequestFailed(f"{address} is unreachable: {error}") from error
        if response.status != 200:
            reason = response.body[:200].decode(errors="replace").strip()
            raise ConsulRequestFailed(f"{address} responded with status {response.status}: {reason}", response.status)
        return response

    def _read_token(self) -> str:
        try:
            return Path(self.token_file).read_text("ascii", "replace").strip() if self.token_file else ""
        except OSError as error:
            raise ConsulRequestFailed(
                f"cannot read CONSUL_HTTP_TOKEN_FILE {self.token_file}: {error.strerror}"
            ) from error


def resolve_consul_address(settings: Mapping[str, Any], environ: Mapping[str, str]) -> str:
    """Return the address with its scheme, from a stanza and the variables that override it."""
    address: str = environ.get("CONSUL_HTTP_ADDR") or settings.get("address") or "127.0.0.1:8500"
    has_tls = environ.get("CONSUL_HTTP_SSL", "").lower() in {"1", "true"}
    scheme = "https" if has_tls else settings.get("scheme") or "http"
    return address if "://" in address else f"{scheme}://{address}"


def create_consul_agent(settings: Mapping[str, Any], environ: Mapping[str, str]) -> ConsulAgent:
    """Create the client from a stanza, which `CONSUL_HTTP_ADDR` and `CONSUL_HTTP_TOKEN` override. Raises ValueError."""
    address = resolve_consul_address(settings, environ)
    token = environ.get("CONSUL_HTTP_TOKEN") or settings.get("token") or ""
    token_file = environ.get("CONSUL_HTTP_TOKEN_FILE", "")
    if address.startswith("unix://"):
        if address == "unix://":
            raise ValueError("address unix:// is missing the socket path")
        return ConsulAgent("http://localhost", token, None, token_file, address.removeprefix("unix://"))
    base_url = web.parse_base_url(address)
    return ConsulAgent(
        base_url, token, _build_tls_context(settings, environ) if is_https(base_url) else None, token_file
    )


def _build_tls_context(settings: Mapping[str, Any], environ: Mapping[str, str]) -> ssl.SSLContext:
    """Build the TLS context from the stanza and the environment. Raises ValueError."""
    ca_file = settings.get("tls_ca_file") or environ.get("CONSUL_CACERT")
    certificate = settings.get("tls_cert_file") or environ.get("CONSUL_CLIENT_CERT")
    try:
        context = web.create_tls_context(Path(ca_file).read_text(encoding="ascii", errors="ignore") if ca_file else "")
        if certificate:
            context.load_cert_chain(
                certificate, settings.get("tls_key_file") or environ.get("CONSUL_CLIENT_KEY") or None
            )
    except OSError as error:
        raise ValueError(f"{describe_path(error.filename or str(certificate))}: {error.strerror}") from error
    if settings.get("tls_min_version") == "tls13":
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    if settings.get("tls_skip_verify"):
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context
