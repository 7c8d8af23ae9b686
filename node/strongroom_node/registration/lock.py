"""`ha_storage "consul"`: only the holder of a Consul lock campaigns for leadership.

The lock alone does not make a node the leader: the node must still win the election in the replicated log.

Source: developer.hashicorp.com/consul/api-docs/session, and "Blocking queries". A session that is not renewed expires
after its TTL, or up to twice that. Only then can another node acquire its lock.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeVar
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
LEADERSHIP_TIMEOUT_SECONDS: Final = 10.0
"""The time within which the lock holder must become the leader, or else release the lock.

Otherwise a holder that cannot reach the replicated log would prevent every other node from becoming the leader.
"""

STOP_TIMEOUT_SECONDS: Final = 2.0
"""The timeout for releasing the lock at shutdown. If the agent is unreachable, the session expires on its own."""

REACQUIRE_DELAY_SECONDS: Final = 3.0
"""Delay after releasing the lock, so that another node can acquire it."""

LOCK_FLAGS: Final = 0x2DDCCBC058A50C18
"""`LockFlagValue` of Consul's Go client.

Vault never locks a key that has other flags. Each write overwrites the key's flags, so each write sends this value.
"""

T = TypeVar("T")

_log = structlog.get_logger("core.ha")


class _Session(msgspec.Struct, rename={"id": "ID"}):
    id: str


class _Key(msgspec.Struct, rename={"index": "ModifyIndex", "session": "Session"}):
    index: int = 0
    session: str = ""


def should_release_lock(held_seconds: float, *, was_leader: bool, is_leading: bool) -> bool:
    """Return whether the holder should release the lock, because it lost leadership or did not gain it in time."""
    return not is_leading and (was_leader or held_seconds > LEADERSHIP_TIMEOUT_SECONDS)


def _decode_response(response_body: bytes, response_type: type[T]) -> T:
    """Decode a response. Raises ConsulRequestFailed if it is not from Consul, such as a proxy's error page."""
    try:
        return msgspec.json.decode(response_body, type=response_type)
    except JSON_ERRORS as error:
        raise ConsulRequestFailed("the response is not a valid Consul response") from error


class ConsulLock:
    """A Consul lock that one node holds at a time. The node competes for it between `start` and `stop`."""

    def __init__(
        self,
        agent: ConsulAgent,
        key: str,
        holder: str,
        is_leading: Callable[[], bool],
        session_ttl_seconds: float = SESSION_TTL_SECONDS,
    ) -> None:
        """Initialize the lock. `holder` is stored in the key for operators to see."""
        self.is_held = False
        self._agent = agent
        self._key_path = f"kv/{quote(key)}"
        self._holder = holder
        self._is_leading = is_leading
        self._session_ttl_seconds = session_ttl_seconds
        self._session = ""
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Start competing for the lock in the background. Idempotent."""
        if self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._run(), name="consul lock")

    async def stop(self) -> None:
        """Release the lock, so that another node need not wait for the session to expire. Idempotent."""
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
            await asyncio.wait([task], timeout=STOP_TIMEOUT_SECONDS)

    async def _run(self) -> None:
        is_failing = False
        try:
            while True:
                try:
                    await self._run_iteration()
                    is_failing = False
                except ConsulRequestFailed as error:
                    self.is_held = False
                    # Usually the session has expired. If it has not, it must be destroyed to free the lock.
                    if error.status:
                        await self._destroy_session()
                    if not is_failing:
                        _log.warning("cannot acquire the consul lock", reason=str(error))
                    is_failing = True
                    await asyncio.sleep(RETRY_SECONDS)
        finally:
            await self._destroy_session()

    async def _run_iteration(self) -> None:
        """Acquire the lock and hold it until `should_release_lock`. If another node holds it, wait for a change.

        Raises ConsulRequestFailed.
        """
        if not self._session:
            session_settings = {
                "Name": "strongroom",
                "TTL": f"{self._session_ttl_seconds:g}s",
                "LockDelay": "1ms",
                "Behavior": "release",
            }
            self._session = _decode_response(await self._agent.put("session/create", session_settings), _Session).id
        acquire_response = await self._agent.put(
            f"{self._key_path}?acquire={self._session}&flags={LOCK_FLAGS}", {"holder": self._holder}
        )
        if acquire_response.strip() == b"true":
            await self._hold_lock()
        else:
            await self._wait_for_release()

    async def _wait_for_release(self) -> None:
        """Wait until the lock changes or this node's session is due for renewal, then renew the session."""
        lock_entry = next(iter(_decode_response(await self._agent.get(self._key_path), list[_Key])), _Key())
        if lock_entry.session:
            wait_seconds = self._session_ttl_seconds / 3
            await self._agent.get(f"{self._key_path}?index={lock_entry.index}&wait={wait_seconds:g}s", wait_seconds)
        else:
            await asyncio.sleep(POLL_INTERVAL_SECONDS)  # the lock delay after an expired session
        await self._renew_session()

    async def _hold_lock(self) -> None:
        clock = asyncio.get_running_loop().time
        started_at = renewed_at = clock()
        was_leader, self.is_held = False, True
        _log.info("consul lock acquired")
        while not should_release_lock(clock() - started_at, was_leader=was_leader, is_leading=self._is_leading()):
            was_leader = was_leader or self._is_leading()
            await asyncio.sleep(POLL_INTERVAL_SECONDS)
            if clock() - renewed_at >= self._session_ttl_seconds / 3:
                await self._renew_session()
                renewed_at = clock()
        self.is_held = False
        await self._agent.put(f"{self._key_path}?release={self._session}&flags={LOCK_FLAGS}")
        _log.info("consul lock released")
        await asyncio.sleep(REACQUIRE_DELAY_SECONDS)

    async def _renew_session(self) -> None:
        """Renew the session. Raises ConsulRequestFailed, also if the session has expired."""
        await self._agent.put(f"session/renew/{self._session}")

    async def _destroy_session(self) -> None:
        self.is_held = False
        session, self._session = self._session, ""
        if session:
            with suppress(ConsulRequestFailed):
                await self._agent.put(f"session/destroy/{session}")
