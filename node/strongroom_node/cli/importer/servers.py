"""The two servers of an import. Each has its own settings, connections and token."""

import asyncio
from typing import Any, Final
from urllib.parse import urlsplit

from strongroom_client.errors import ClientError, NotFound, RequestFailed, ResponseInvalid
from strongroom_client.request import Query
from strongroom_client.response import Body
from strongroom_client.session import Session
from strongroom_client.settings import Settings, redact_address

CONCURRENCY: Final = 8
"""Requests in flight per server: enough to hide latency, and few enough for a source that still serves its clients."""

RETRIES_MAX: Final = 6
"""The retries per request. Their delays add up to between 8 and 16 seconds, which outlasts a failover."""

_NOT_VAULT_HINT: Final = "but not with Vault's JSON; check the proxy or load balancer"
_SOURCE_HINTS: Final = {
    "for a development server: export VAULT_ADDR=": "if the source has no TLS: -from=",
    "VAULT_CACERT=FILE or -ca-cert=FILE": "-from-ca-cert=FILE",
}
"""Replacements for the hints in the client's error messages, for errors from the source.

The original hints name variables and flags that configure the target, so the operator would change the wrong setting.
"""


class ImportFailed(Exception):
    """The import cannot continue."""


class ItemFailed(Exception):
    """One item cannot be read or written. The import continues with the others."""

    @property
    def status(self) -> int:
        """The HTTP status from the server itself, or 0 if a proxy responded or there was no error response."""
        cause = self.__cause__
        return cause.status if isinstance(cause, RequestFailed) and not cause.is_raw else 0

    @property
    def is_unsupported(self) -> bool:
        """Whether the server itself responded that it does not have the path."""
        return self.status in {404, 405}


class ReadOnlyServer:
    """A server that is only read. The source has this type, so no code can write to it."""

    def __init__(self, label: str, settings: Settings, token: str) -> None:
        """Create the connection pool. `label` is "source" or "target". Raises ClientError for invalid settings."""
        self.label = label
        self.token = token
        self.address = redact_address(settings.address)
        self.namespace = settings.namespace.strip("/")
        # Following a redirect would send the token along. During a cutover, a redirect may point to the other server.
        settings = settings._replace(disable_redirects=True, retries_max=RETRIES_MAX)
        self._session = Session(settings, connections_max=CONCURRENCY)

    async def close(self) -> None:
        """Close the connections."""
        await self._session.close()

    async def read_cluster_id(self) -> str:
        """Return the ID of the cluster at the address, without sending the token. Raises ImportFailed."""
        try:
            health = (await self._session.forward("GET", "/v1/sys/health", [])).json()
        except ClientError as error:
            if not isinstance(error, ResponseInvalid):
                raise ImportFailed(f"cannot reach the {self.label}: {self._adapt_hints(str(error))}") from error
            health = {}
        if "sealed" not in health:
            problem = f"the {self.label} {self.address} does not respond to sys/health like a Vault server"
            url = urlsplit(self.address)
            if url.netloc and url.path.strip("/"):
                problem += f"; the address must have no path, as in {url.scheme}://{url.netloc}"
            raise ImportFailed(problem)
        if health["sealed"]:
            raise ImportFailed(f"the {self.label} {self.address} is sealed")
        return str(health.get("cluster_id") or self.address)

    async def read(self, path: str, query: Query | None = None) -> Body | None:
        """Return the data at a path, or None if nothing is there. Raises ItemFailed or ImportFailed."""
        try:
            response = await self._session.request("GET", path, query=query, token=self.token)
            body = response.json()
        except NotFound as error:
            if error.is_raw:  # not Vault's JSON: a proxy without a backend responds with 404 for every path
                raise ItemFailed(f"{self.label}: {error}, {_NOT_VAULT_HINT}") from error
            # Any other message means that a mount or namespace is missing, which must not count as a deletion.
            if all(not message or "policy does not exist" in message for message in error.errors):
                return None
            raise self._translate(error) from error
        except ClientError as error:
            raise self._translate(error) from error
        if body.get("wrap_info"):
            raise ItemFailed(f"the {self.label} wraps its response, as a control group does; use a token without one")
        if "data" not in body and response.status != 204:
            raise ItemFailed(f"{self.label}: GET {path}: status {response.status}, {_NOT_VAULT_HINT}")
        data = body.get("data")
        if not isinstance(data, dict | None):
            raise ItemFailed(f"the {self.label}'s response has a data field that is not an object")
        return data

    async def list_names(self, prefix: str) -> list[str]:
        """Return the names under a prefix. Raises ItemFailed or ImportFailed."""
        data = await self.read(prefix, {"list": "true"})
        return [str(name) for name in (data or {}).get("keys") or ()]

    async def list_tree(self, root: str) -> list[str]:
        """List the names below a prefix recursively. A subdirectory that cannot be listed is returned as one name."""
        names: list[str] = []
        prefixes = [""]
        while prefixes:
            batch, prefixes = prefixes[-CONCURRENCY:], prefixes[:-CONCURRENCY]
            requests = (self.list_names(root + prefix) for prefix in batch)
            for prefix, listing in zip(batch, await asyncio.gather(*requests, return_exceptions=True), strict=True):
                if isinstance(listing, ItemFailed) and prefix:
                    names.append(prefix)
                elif isinstance(listing, BaseException):
                    raise listing
                else:
                    for name in listing:
                        if name.strip("/"):
                            (prefixes if name.endswith("/") else names).append(prefix + name)
                        else:  # an empty segment, as in `a//b`: a request would address another path
                            names.append(prefix + "/")
        return sorted(set(names))

    def _adapt_hints(self, message: str) -> str:
        if self.label == "source":
            for hint, replacement in _SOURCE_HINTS.items():
                message = message.replace(hint, replacement)
        return message

    def _translate(self, error: ClientError) -> Exception:
        """Convert a client error to ImportFailed if the server is unavailable, and otherwise to ItemFailed."""
        message = f"{self.label}: {error}"
        is_unavailable = isinstance(error, RequestFailed) and error.status in {0, 412, 429, 502, 503, 504}
        return ImportFailed(message) if is_unavailable or isinstance(error, ResponseInvalid) else ItemFailed(message)


class TargetServer(ReadOnlyServer):
    """The server that receives the data. `warnings` has the path and the text of each warning about a write."""

    def __init__(self, label: str, settings: Settings, token: str) -> None:
        """Create the connection pool. Raises ClientError for invalid settings."""
        super().__init__(label, settings, token)
        self.warnings: set[tuple[str, str]] = set()

    async def write(self, path: str, body: Any) -> None:
        """Write to a path. Raises ItemFailed or ImportFailed."""
        await self._send("POST", path, body)

    async def delete(self, path: str) -> None:
        """Delete a path. Raises ItemFailed or ImportFailed."""
        await self._send("DELETE", path, None)

    async def _send(self, method: str, path: str, body: Any) -> None:
        try:
            response = (await self._session.request(method, path, body, token=self.token)).json()
        except ClientError as error:
            raise self._translate(error) from error
        self.warnings.update((path, str(warning)) for warning in response.get("warnings") or ())
