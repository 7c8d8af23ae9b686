"""`ha_storage "consul"`: the active node holds Vault's lock key, for tools that read it.

The database alone elects, and no change of leadership waits for Consul. A standby never holds the key.

Source: developer.hashicorp.com/consul/api-docs/session, and "Blocking queries". A session that is not renewed expires
after its TTL, or up to twice that. A new active node therefore releases the key on behalf of its predecessor.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Container
from contextlib import suppress
from http import HTTPStatus
from typing import Final
from urllib.parse import quote

import msgspec
import structlog

from strongroom_node.registration.agent import ConsulAgent, ConsulRequestFailed
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

SESSION_TTL_SECONDS: Final = 15.0
"""The default session TTL, as in Vault. Consul's minimum is `SESSION_TTL_SECONDS_MIN`."""

SESSION_TTL_SECONDS_MIN: Final = 10.0
POLL_INTERVAL_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 1.0

RELEASE_TIMEOUT_SECONDS: Final = 2.0
"""The timeout for releasing the key, which only the exit of the process waits for."""

OBSERVED_LEADERS_MAX: Final = 64
"""More changes of leader than occur before a former leader's session expires."""

LOCK_FLAGS: Final = 0x2DDCCBC058A50C18
"""`LockFlagValue` of Consul's Go client.

Vault never locks a key that has other flags. Each write overwrites the key's flags, so each write sends this value.
"""


_log = structlog.get_logger("core.ha")


class LockHolder(msgspec.Struct, frozen=True):
    """The key's value. Vault writes a UUID instead."""

    api_address: str = msgspec.field(name="holder")
    cluster_id: str
    node_id: str
    cluster_address: str
    term: int


class _Session(msgspec.Struct, rename={"id": "ID"}):
    id: str


class _Key(msgspec.Struct, rename={"index": "ModifyIndex", "session": "Session", "value": "Value"}):
    index: int = 0
    session: str = ""
    value: bytes | None = None


def is_predecessor(value: bytes, own: LockHolder, observed_leaders: Container[tuple[str, str]]) -> bool:
    """Return whether the key's value names a former leader of this database.

    A cluster on a copy of the database has the same cluster ID and node records, so the holder must be this node or
    one that it has seen lead. The term keeps a deposed leader from taking the key back.
    """
    try:
        holder = msgspec.json.decode(value, type=LockHolder)
    except JSON_ERRORS:
        return False
    node = (holder.node_id, holder.cluster_address)
    is_member = node == (own.node_id, own.cluster_address) or node in observed_leaders
    return is_member and holder.cluster_id == own.cluster_id and holder.term <= own.term


def _decode_response[T](response_body: bytes, response_type: type[T]) -> T:
    """Decode a response. Raises ConsulRequestFailed if it is not from Consul, such as a proxy's error page."""
    try:
        return msgspec.json.decode(response_body, type=response_type)
    except JSON_ERRORS as error:
        raise ConsulRequestFailed("the response is not a valid Consul response") from error


class ConsulLock:
    """The lock key in Consul. Every node calls `run` and `record_leader`, and the active node also `hold`."""

    def __init__(self, agent: ConsulAgent, key: str, session_ttl_seconds: float = SESSION_TTL_SECONDS) -> None:
        self._agent = agent
        self._key_path = f"kv/{quote(key)}"
        self._session_ttl_seconds = session_ttl_seconds
        self._observed_leaders: deque[tuple[str, str]] = deque(maxlen=OBSERVED_LEADERS_MAX)
        self._activated = asyncio.Event()
        self._deactivated = asyncio.Event()
        self._session = ""
        self._is_held = False
        self._has_warned = False

    def record_leader(self, node_id: str | None, cluster_address: str) -> None:
        """Record the database's current leader, if it has one."""
        if node_id is not None:
            self._observed_leaders.append((node_id, cluster_address))

    async def hold(self) -> None:
        """Make `run` hold the key whenever it can, until this call is canceled. The cancellation waits for nothing."""
        self._deactivated.clear()
        self._activated.set()
        try:
            await asyncio.Future()
        finally:
            self._activated.clear()
            self._deactivated.set()

    async def run(self, describe_holder: Callable[[], LockHolder]) -> None:
        """Send all requests to Consul, for the lifetime of the node."""
        try:
            while True:
                await self._activated.wait()
                async with asyncio.TaskGroup() as group:
                    task = group.create_task(self._maintain_key(describe_holder))
                    await self._deactivated.wait()
                    task.cancel()
                await self._close_session()
        finally:
            await self._close_session()

    async def _maintain_key(self, describe_holder: Callable[[], LockHolder]) -> None:
        self._is_held = self._has_warned = False
        while True:
            own = describe_holder()
            try:
                await self._ensure_session()
                await self._acquire_or_watch(own)
            except ConsulRequestFailed as error:
                self._report_failure(str(error))
                await asyncio.sleep(RETRY_SECONDS)
            await asyncio.sleep(POLL_INTERVAL_SECONDS)

    async def _ensure_session(self) -> None:
        """Renew the session, or create one if it does not exist."""
        if self._session:
            try:
                await self._agent.put(f"session/renew/{self._session}")
            except ConsulRequestFailed as error:
                if error.status != HTTPStatus.NOT_FOUND:
                    raise
            else:
                return
        ttl = f"{self._session_ttl_seconds:g}s"
        settings = {"Name": "strongroom", "TTL": ttl, "LockDelay": "1ms", "Behavior": "release"}
        self._session = _decode_response(await self._agent.put("session/create", settings), _Session).id

    async def _acquire_or_watch(self, own: LockHolder) -> None:
        """Acquire the key if it is available. Otherwise wait until it changes or the session is due for renewal."""
        key = await self._read_key()
        if key.session == self._session:
            self._report_held()
            await self._wait_for_change(key)
            return  # if a successor has released the key, do not race it
        if key.session and is_predecessor(key.value or b"", own, self._observed_leaders):
            await self._release(key.session)
        elif key.session:
            self._report_failure("another server holds the key; if this persists, give each cluster its own path")
            if (await self._wait_for_change(key)).session:
                return
        await self._agent.put(f"{self._key_path}?acquire={self._session}&flags={LOCK_FLAGS}", own)

    async def _wait_for_change(self, key: _Key) -> _Key:
        wait_seconds = self._session_ttl_seconds / 3
        return await self._read_key(f"?index={key.index}&wait={wait_seconds:g}s", wait_seconds)

    async def _read_key(self, query: str = "", wait_seconds: float = 0.0) -> _Key:
        try:
            response_body = await self._agent.get(self._key_path + query, wait_seconds)
        except ConsulRequestFailed as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return _Key()
        return next(iter(_decode_response(response_body, list[_Key])), _Key())

    async def _release(self, session: str) -> bool:
        """Release and empty the key if `session` holds it, and return whether it did."""
        response_body = await self._agent.put(f"{self._key_path}?release={quote(session)}&flags={LOCK_FLAGS}")
        return _decode_response(response_body, bool)

    async def _close_session(self) -> None:
        """Release the key and destroy the session. If that fails, the successor or the session's expiry releases it."""
        if not self._session:
            return
        with suppress(ConsulRequestFailed, TimeoutError):
            async with asyncio.timeout(RELEASE_TIMEOUT_SECONDS):
                if await self._release(self._session):
                    _log.info("consul lock released")
                await self._agent.put(f"session/destroy/{self._session}")
        self._session = ""

    def _report_held(self) -> None:
        if not self._is_held:
            _log.info("consul lock acquired")
        self._is_held = True
        self._has_warned = False

    def _report_failure(self, reason: str) -> None:
        if not self._has_warned:
            _log.warning("cannot acquire the consul lock", reason=reason)
        self._is_held = False
        self._has_warned = True
