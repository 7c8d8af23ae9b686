"""Read the records of a Vault cluster from its `consul` storage, where each is a KV entry below the configured path.

Consul has no pagination. A listing that is too large is therefore split: first by directory, and then by the next
byte of the key. Values are read in transactions.
"""

from asyncio import Runner
from collections.abc import Generator, Iterator, Mapping, Sequence
from typing import Any, Final
from urllib.parse import quote

import msgspec

from strongroom_node.registration.agent import ConsulAgent, ConsulRequestFailed, create_consul_agent
from strongroom_node.sdk.web import WebClient, WebResponse
from strongroom_node.sdk.web.response import WebResponseTooLarge
from strongroom_node.takeover.errors import TakeoverFailed

LISTING_BYTES_MAX: Final = 8 << 20
"""Maximum size of one listing response: about 60,000 keys."""

_TRANSACTION_KEYS_MAX: Final = 64
"""Consul's limit on the operations of a transaction before version 1.14."""

_TRANSACTION_BYTES_MAX: Final = 16 << 20
"""Maximum response size; above it, the keys are requested in two halves. By default, a value has at most 512 KiB."""

_PREFIX_BYTES_MAX: Final = 512
"""Longest prefix for splitting a listing, so that splitting terminates. Vault's keys share far shorter prefixes."""

_DEFAULT_VARIABLES: Final = {"address": "CONSUL_HTTP_ADDR", "scheme": "CONSUL_HTTP_SSL", "token": "CONSUL_HTTP_TOKEN"}
"""As in Vault, these apply only if the stanza lacks the setting. Otherwise a token could reach another Consul."""

_REQUEST_TIMEOUT_SECONDS: Final = 300.0
_INVALID_RESPONSE: Final = "the old storage: the response is not a valid Consul response"


class _Entry(msgspec.Struct, rename="pascal"):
    key: str
    value: bytes | None


class _Result(msgspec.Struct):
    entry: _Entry = msgspec.field(name="KV")


class _Transaction(msgspec.Struct, rename="pascal"):
    results: list[_Result]


def read_consul(
    settings: Mapping[str, Any], environ: Mapping[str, str], runner: Runner
) -> Generator[tuple[bytes, bytes]]:
    """Yield the records, and then check that none has changed since the start. Raises TakeoverFailed."""
    overridden = {variable for name, variable in _DEFAULT_VARIABLES.items() if settings.get(name)}
    try:
        agent = create_consul_agent(settings, {name: environ[name] for name in environ.keys() - overridden})
    except ValueError as error:
        raise TakeoverFailed(f"the old storage: {error}") from error
    root = settings.get("path", "vault/").removeprefix("/").removesuffix("/") + "/"
    core_prefix = f"{root}core/"
    client = _ConsulClient(agent, runner)
    try:
        index = client.fetch_index(root)
        for prefix in (core_prefix, root):
            for page in client.iter_pages(prefix.encode()):
                keys = page if prefix == core_prefix else [key for key in page if not key.startswith(core_prefix)]
                for start in range(0, len(keys), _TRANSACTION_KEYS_MAX):
                    for entry in client.fetch_entries(keys[start : start + _TRANSACTION_KEYS_MAX]):
                        yield entry.key.removeprefix(root).encode(), entry.value or b""
        if client.fetch_index(root) > index:  # the index decreases when Consul drops tombstones
            raise TakeoverFailed("the old storage changed while it was read: stop every old server first")
    except ConsulRequestFailed as error:
        raise TakeoverFailed(f"the old storage: {error}") from error
    finally:
        client.close()


class _ConsulClient:
    """Performs consistent reads over one connection. A failed read raises ConsulRequestFailed or TakeoverFailed."""

    def __init__(self, agent: ConsulAgent, runner: Runner) -> None:
        self._agent = agent
        self._runner = runner
        self._web_client = WebClient()

    def fetch_index(self, prefix: str) -> int:
        """Return the Raft index of the last change below a prefix; 0 if it has no keys."""
        response = self._list(prefix.encode(), "/")
        index = "0" if response is None else response.headers.get("x-consul-index", "")
        if not index.isdecimal():
            raise TakeoverFailed(_INVALID_RESPONSE)
        return int(index)

    def iter_pages(self, prefix: bytes) -> Iterator[list[str]]:
        """Yield each key that starts with a prefix once, in lists of bounded size."""
        if len(prefix) > _PREFIX_BYTES_MAX:
            raise TakeoverFailed("the old storage has too many keys with the same prefix")
        if prefix.endswith((b"//", b"/./", b"/../")):  # URLs are normalized, so Vault cannot have written these
            return
        if not prefix.endswith((b"/.", b"/..")):
            if (keys := self._try_listing(prefix, "")) is not None:
                yield keys
                return
            if (names := self._try_listing(prefix, "/")) is not None:
                directories = {name for name in names if name.endswith("/") and name.encode() != prefix}
                yield [name for name in names if name not in directories]
                for directory in sorted(directories):
                    yield from self.iter_pages(directory.encode())
                return
            yield self._find_exact_key(prefix)
        for byte in range(256):
            yield from self.iter_pages(prefix + bytes([byte]))

    def fetch_entries(self, keys: Sequence[str]) -> Iterator[_Entry]:
        """Yield the entries of keys. Consul fails the request if one is missing or is not readable."""
        body = msgspec.json.encode([{"KV": {"Verb": "get", "Key": key}} for key in keys])
        try:
            response = self._send("PUT", "txn?consistent", body, _TRANSACTION_BYTES_MAX)
        except ConsulRequestFailed as error:
            if len(keys) == 1 or not isinstance(error.__cause__, WebResponseTooLarge):
                raise
            yield from self.fetch_entries(keys[: len(keys) // 2])
            yield from self.fetch_entries(keys[len(keys) // 2 :])
            return
        entries = [result.entry for result in _decode(response, _Transaction).results]
        if [entry.key for entry in entries] != list(keys):
            raise TakeoverFailed(_INVALID_RESPONSE)
        yield from entries

    def close(self) -> None:
        """Close the connection."""
        self._runner.run(self._web_client.close())

    def _try_listing(self, prefix: bytes, separator: str) -> list[str] | None:
        """Return the keys, each cut after the first separator that follows the prefix; None if there are too many."""
        try:
            response = self._list(prefix, separator)
        except ConsulRequestFailed as error:
            if isinstance(error.__cause__, WebResponseTooLarge):
                return None
            if error.status == 400 and not prefix.decode(errors="replace").isprintable():
                return []  # Consul rejects such a path, so Vault cannot have written it either
            raise
        keys = [] if response is None else _decode(response, list[str])
        if not all(key.encode().startswith(prefix) for key in keys):
            raise TakeoverFailed(_INVALID_RESPONSE)
        return keys

    def _find_exact_key(self, key: bytes) -> list[str]:
        response = self._get(f"kv/{quote(key)}?consistent", _TRANSACTION_BYTES_MAX)
        return [] if response is None else [entry.key for entry in _decode(response, list[_Entry])]

    def _list(self, prefix: bytes, separator: str) -> WebResponse | None:
        return self._get(f"kv/{quote(prefix)}?keys&consistent&separator={separator}", LISTING_BYTES_MAX)

    def _get(self, path: str, bytes_max: int) -> WebResponse | None:
        try:
            return self._send("GET", path, None, bytes_max)
        except ConsulRequestFailed as error:
            if error.status != 404:
                raise
        return None

    def _send(self, method: str, path: str, body: bytes | None, bytes_max: int) -> WebResponse:
        response = self._runner.run(
            self._agent.send_request(
                method, path, body, _REQUEST_TIMEOUT_SECONDS, client=self._web_client, bytes_max=bytes_max
            )
        )
        if response.headers.get("x-consul-results-filtered-by-acls") == "true":
            raise TakeoverFailed("the old storage: the token cannot read every key below the path")
        return response


def _decode[T](response: WebResponse, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(response.body, type=kind)
    except ValueError, RecursionError:
        raise TakeoverFailed(_INVALID_RESPONSE) from None
