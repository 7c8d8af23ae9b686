"""Route an HTTP request to a local status endpoint or to the core, and build its response."""

from abc import ABC, abstractmethod
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.parts import Parts
from strongroom_node.ha.gateway import Run
from strongroom_node.ha.index_header import HEADER as INDEX_HEADER
from strongroom_node.ha.index_header import write_index
from strongroom_node.http import local
from strongroom_node.http.cors import Decision, decide
from strongroom_node.http.decode import read_path, read_request
from strongroom_node.http.error_response import answer_to
from strongroom_node.http.errors import WireError
from strongroom_node.http.forwarded_for import client_address
from strongroom_node.http.response import of_errors, of_response
from strongroom_node.http.settings import ListenerSettings
from strongroom_node.http.streaming import begun
from strongroom_node.http.upload import Incoming
from strongroom_node.http.wire.head import Head
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse

if TYPE_CHECKING:
    from strongroom_node.core.core import Core
    from strongroom_node.http.server.connection import Connection

API: Final = "/v1/"
_METRICS: Final = "sys/metrics"


class Responder(ABC):
    """Handles the requests of one listener.

    Each kind of node process has its own subclass, which decides where the local endpoints are served.
    """

    def __init__(self, handle: Run, parts: Parts, settings: ListenerSettings) -> None:
        """Create a responder that passes API requests to `handle`."""
        self.handle = handle
        self.parts = parts
        self.apply(settings)

    def apply(self, settings: ListenerSettings) -> None:
        """Apply new settings from the next request on."""
        self.settings = settings
        self.local: dict[str, local.Local] = {} if settings.metrics_only else dict(local.ALWAYS)
        if settings.metrics_unauthenticated and not settings.metrics_disallowed:
            self.local[_METRICS] = local.metrics
        if settings.in_flight_unauthenticated:
            self.local["sys/in-flight-req"] = local.in_flight
        if settings.rekey_disabled:
            self.local |= dict.fromkeys(local.REKEYS, local.refused)
        if settings.generate_root_disabled:
            self.local |= dict.fromkeys(local.ROOT_GENERATIONS, local.refused)

    def begin(
        self, head: Head, body: bytes, connection: "Connection", upload: Incoming | None = None
    ) -> EncodedResponse | Coroutine[Any, Any, EncodedResponse]:
        """Return the response to a request, or a coroutine that produces it if it may have to wait.

        Expected errors become responses in both cases. `upload` is a body that has yet to be received.
        """
        cors: Decision | None = None
        path = ""
        try:
            settings = self.settings
            remote = connection.peer
            if settings.forwarded_for.authorized:
                remote = client_address(remote, head.headers, settings.forwarded_for)
            path, query = read_path(head.target)
            if (origin := head.headers.get("Origin")) is not None:
                cors = decide(self.parts, settings.cors, origin, head)
            if cors is not None and cors.preflight is not None:
                return cors.preflight
            made = self._route(head, body, path, query, remote, connection, upload)
        except Exception as error:  # noqa: BLE001 -- the edge: every error becomes a response
            made = answer_to(error)
        if not isinstance(made, EncodedResponse):
            return made if cors is None else _add_cors_headers(made, cors)
        if cors is not None:
            made = made.adding(cors.headers)
        if path.startswith("/ui") and not self.parts.barrier.is_sealed:
            stored = self.parts.settings.read("ui-headers")
            made = made.adding({name: ", ".join(values) for name, values in stored.items()})
        return made

    def _route(
        self,
        head: Head,
        body: bytes,
        path: str,
        query: str,
        remote: tuple[str, int],
        connection: "Connection",
        upload: Incoming | None,
    ) -> EncodedResponse | Coroutine[Any, Any, EncodedResponse]:
        settings = self.settings
        if settings.metrics_only:
            if path != (settings.metrics_path or API + _METRICS):
                raise WireError(404)
            below = _METRICS
        elif not path.startswith(API):
            return _handle_non_api_path(head, path)
        else:
            below = path[len(API) :]
        if settings.requires_request_header and head.headers.get("X-Vault-Request", "").lower() not in {"true", "1"}:
            raise WireError(412, "missing 'X-Vault-Request' header")
        if below in self.local or below in local.CEREMONIES:
            is_here = below != local.JOIN or local.is_here(remote[0], connection.transport.get_extra_info("sockname"))
            return self.describe(head, body, below, query, remote, is_here=is_here)
        if settings.metrics_disallowed and below == _METRICS:
            raise WireError(404)
        request = read_request(head, body, below, query, settings, remote)
        request.upload = upload
        if connection.certificates:
            request.client_certificate, request.client_chain = connection.certificates[0], connection.certificates[1:]
        return self._ask(request, head.target)

    @abstractmethod
    def describe(
        self,
        head: Head,
        body: bytes,
        path: str,
        query: str,
        remote: tuple[str, int] = ("", 0),
        *,
        is_here: bool = True,
    ) -> EncodedResponse | Coroutine[Any, Any, EncodedResponse]:
        """Handle a local status endpoint or an init, unseal or join request. `path` must be one of these.

        `is_here` is false for a join request from another machine.
        """

    async def _ask(self, request: Request, target: str) -> EncodedResponse:
        try:
            response = await self.handle(request)
            if response is not None and response.stream is not None:
                return await begun(response.stream, response.headers)
            answer = of_response(request.id, response)
        except Exception as error:  # noqa: BLE001 -- the edge, as above
            return answer_to(error, request.id, target)
        if request.index:
            return answer.adding({INDEX_HEADER: write_index(self.parts.settings.cluster_id(), request.index)})
        return answer


class CoreResponder(Responder):
    """The responder of the core process, which holds the entire node."""

    def __init__(self, core: "Core", settings: ListenerSettings) -> None:
        super().__init__(core.traffic.handle, core.parts, settings)
        self.core = core

    def describe(
        self,
        head: Head,
        body: bytes,
        path: str,
        query: str,
        remote: tuple[str, int] = ("", 0),
        *,
        is_here: bool = True,
    ) -> EncodedResponse | Coroutine[Any, Any, EncodedResponse]:
        """Handle a local endpoint with the core. Raises WireError."""
        if path == local.JOIN:
            local.require_here(self.core, is_here=is_here)
        answers = self.local.get(path)
        return self._run_ceremony(head, body, path, remote) if answers is None else answers(self.core, head, query)

    async def _run_ceremony(self, head: Head, body: bytes, path: str, remote: tuple[str, int]) -> EncodedResponse:
        try:
            return await local.ceremony(self.core, head, body, path, remote)
        except Exception as error:  # noqa: BLE001 -- the edge, as above
            return answer_to(error)


async def _add_cors_headers(work: Coroutine[Any, Any, EncodedResponse], cors: Decision) -> EncodedResponse:
    return (await work).adding(cors.headers)


def _handle_non_api_path(head: Head, path: str) -> EncodedResponse:
    if path == "/" and head.method in {"GET", "HEAD"}:
        return EncodedResponse(307, headers={"Location": "/ui/"})
    if path.startswith("/ui"):
        return of_errors(404, ("there is no web interface in this version",))
    return of_errors(404, ())
