"""The agent of Consul beside this node, and how it is asked."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import msgspec

from strongroom_node.sdk import web
from strongroom_node.sdk.certificates import load_certificate_files

ANSWER_SECONDS_MAX: Final = 5.0


class AgentFailed(Exception):
    """It does not answer, or refuses; the message says why, without any secret. `status` is 0 without an answer."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True, slots=True)
class Agent:
    """The address of its API, and what it wants to see."""

    base: str
    token: str = field(default="", repr=False)
    tls: ssl.SSLContext | None = None

    async def put(self, path: str, body: object = None) -> bytes:
        """The answer. Raises AgentFailed."""
        return await self._ask("PUT", path, b"" if body is None else msgspec.json.encode(body), ANSWER_SECONDS_MAX)

    async def get(self, path: str, seconds: float = 0.0) -> bytes:
        """The answer, for which the agent may take so long beside the usual time. Raises AgentFailed."""
        return await self._ask("GET", path, None, ANSWER_SECONDS_MAX + seconds)

    async def _ask(self, method: str, path: str, body: bytes | None, seconds: float) -> bytes:
        headers = {"Content-Type": "application/json"} | ({"X-Consul-Token": self.token} if self.token else {})
        try:
            answer = await web.ask(
                method, f"{self.base}/v1/{path}", headers=headers, body=body, tls=self.tls, seconds=seconds
            )
        except web.WebFailed as error:
            raise AgentFailed(f"{self.base} does not answer: {error}") from error
        if answer.status != 200:
            reason = answer.body[:200].decode(errors="replace").strip()
            raise AgentFailed(f"{self.base} answers with status {answer.status}: {reason}", answer.status)
        return answer.body


def find_agent(settings: Mapping[str, Any], environ: Mapping[str, str]) -> Agent:
    """The agent of a stanza; Consul's own variables count more than it. Raises ValueError."""
    address = environ.get("CONSUL_HTTP_ADDR") or settings.get("address") or "127.0.0.1:8500"
    has_tls = environ.get("CONSUL_HTTP_SSL", "").lower() in {"1", "true"}
    scheme = "https" if has_tls else settings.get("scheme") or "http"
    base = web.base_address(address if "://" in address else f"{scheme}://{address}")
    token = environ.get("CONSUL_HTTP_TOKEN") or settings.get("token") or ""
    return Agent(base, token, _tls(settings) if base.startswith("https:") else None)


def _tls(settings: Mapping[str, Any]) -> ssl.SSLContext:
    """Raises ValueError."""
    authority, certificate = settings.get("tls_ca_file"), settings.get("tls_cert_file")
    try:
        context = web.trusting(Path(authority).read_text(encoding="ascii", errors="ignore") if authority else "")
        if certificate:
            load_certificate_files(context, certificate, settings.get("tls_key_file") or certificate)
    except OSError as error:
        raise ValueError(f"{error.filename or certificate}: {error.strerror}") from error
    if settings.get("tls_skip_verify"):
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context
