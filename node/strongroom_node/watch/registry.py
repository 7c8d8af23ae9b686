"""The pending watches (long-polling requests) of this node, and the single loop that checks them all."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from strongroom_node.sdk.concurrency.pacing import Pacer
from strongroom_node.sdk.errors import RequestError, TooManyRequests, Unavailable
from strongroom_node.watch.indexes import IndexCache
from strongroom_node.watch.protocol import (
    SEALED,
    STATE_UNREADABLE,
    NodeState,
    Result,
    build_empty_result,
    find_end_reason,
)
from strongroom_storage.aligned_timers import get_aligned_delay
from strongroom_storage.errors import StorageError

WATCHES_MAX: Final = 4096
"""Maximum watches and event subscriptions per node: half of a listener's connections, so that others can connect."""

WATCHES_PER_TOKEN_MAX: Final = 16

SUBSCRIPTIONS_PER_TOKEN_MAX: Final = 1024
"""Vault Secrets Operator subscribes once for each secret, and shares a token between them."""

PATH_CHARACTERS_MAX: Final = 64 << 20
"""Maximum total length of all watched paths on one node.

It allows 64 characters per path if there are `WATCHES_MAX` watches, each with the maximum number of paths.
"""

TENANT_SHARE: Final = 0.25
"""The fraction of `WATCHES_MAX` and `PATH_CHARACTERS_MAX` that one top-level namespace may use.

A tenant is a top-level namespace with its descendants. They share one limit because a tenant can create descendants.
"""

ALL_TENANTS_SHARE: Final = 0.75
"""The fraction of `WATCHES_MAX` and `PATH_CHARACTERS_MAX` that all tenants together may use.

The rest is reserved for the root namespace.
"""

_ALL_TENANTS: Final = "/"
"""The key under which all tenants are counted together. No namespace has this name."""

KEEPALIVE_SECONDS: Final = 15.0
"""Interval between the space characters that keep a response alive. Load balancers time out after about 30 s.

JSON allows whitespace before a value, so clients ignore the spaces.
"""

_STATE_POLL_INTERVAL_SECONDS: Final = 1.0
"""How often the node's cluster state is checked while there are no writes."""

_SLEEP_SECONDS_MIN: Final = 0.02
_SLEEP_TO_CHECK_RATIO: Final = 9
"""The loop sleeps this many times as long as its last check took, which limits it to a tenth of a CPU."""


class Watch:
    """The streamed response to one watch. `check` returns the result, or None while nothing has changed."""

    def __init__(
        self,
        registry: WatchRegistry,
        token: str,
        timeout_seconds: float,
        check: Callable[[Pacer], Awaitable[Result | None]],
        encode: Callable[[Result], bytes],
        *,
        path_characters: int = 0,
        tenant: str = "",
    ) -> None:
        """Create the watch. It is registered only when the first chunk is requested.

        `token` is the salted ID of the caller's token, which is the same for all token encodings. `path_characters` is
        the total length of the watched paths. `tenant` is the top-level namespace's name, or "" for root.
        """
        self.token = token
        self.check = check
        self.path_characters = path_characters
        self.tenant = tenant
        self.result: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        self.task: asyncio.Task[Any] | None = None
        """The task that serves the request, once the watch is registered."""
        self.node_state: NodeState | None = None
        """The node's cluster state when the watch was registered."""
        self._registry = registry
        self._timeout_seconds = timeout_seconds
        self._encode = encode

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield keep-alive spaces, then the result. Raises TooManyRequests or Unavailable before the first chunk."""
        last_write_index = self._registry.last_write_index
        result = await self.check(Pacer())
        if result is None:
            self._registry.add(self)
            if self._registry.last_write_index != last_write_index:  # the check yields, so it may miss a write
                self._registry.notify_write(self._registry.last_write_index)
            deadline = time.monotonic() + self._timeout_seconds
            while not self.result.done() and (remaining := deadline - time.monotonic()) > 0:
                yield b" "
                await asyncio.wait((self.result,), timeout=min(remaining, KEEPALIVE_SECONDS))
            result = self.result.result() if self.result.done() else build_empty_result()
        yield self._encode(result)

    def close(self) -> None:
        """Unregister the watch."""
        if self.task is not None:
            self._registry.unregister(self.task)

    def complete(self, result: Result | None) -> None:
        """Complete the watch with a result, unless the result is None or the watch is already complete."""
        if result is not None and not self.result.done():
            self.result.set_result(result)


class WatchRegistry:
    """The registry of this node's watches. `run` checks them while the node is unsealed."""

    def __init__(self) -> None:
        """Create an empty registry, which rejects watches until `run` starts."""
        self._watches: dict[asyncio.Task[Any], Watch] = {}
        self._count_by_token: Counter[str] = Counter()
        self._subscriptions_by_token: Counter[str] = Counter()
        self._subscription_count = 0
        self._path_characters = 0
        self._count_by_tenant: Counter[str] = Counter()
        self._path_characters_by_tenant: Counter[str] = Counter()
        self.indexes = IndexCache()
        self.site_offset = 0
        """Added to the change indexes that clients see, so that they differ between sites. 0 without replication."""
        self.last_write_index = 0
        """The index of the latest write."""
        self._has_new_writes = asyncio.Event()
        self._get_node_state: Callable[[], NodeState] | None = None
        """None while watches are rejected."""

    def __len__(self) -> int:
        """Return the number of pending watches."""
        return len(self._watches)

    def add(self, watch: Watch) -> None:
        """Register a watch for the current task. Raises TooManyRequests or Unavailable."""
        if self._get_node_state is None:
            raise Unavailable(SEALED)
        if len(self) + self._subscription_count >= WATCHES_MAX:
            raise TooManyRequests(f"this node has reached its limit of {WATCHES_MAX} watches; poll the paths instead")
        if self._count_by_token[watch.token] >= WATCHES_PER_TOKEN_MAX:
            raise TooManyRequests(
                f"this token has reached its limit of {WATCHES_PER_TOKEN_MAX} watches; combine paths into fewer watches"
            )
        if self._path_characters + watch.path_characters > PATH_CHARACTERS_MAX:
            raise TooManyRequests("this node has reached its size limit for watched paths; poll the paths instead")
        self._require_tenant_capacity(watch.tenant, watch.path_characters)
        watch.task = asyncio.current_task()
        if watch.task is None:
            raise Unavailable("a watch must run in an asyncio task")
        watch.node_state = self._get_node_state()
        self._watches[watch.task] = watch
        self._count_by_token[watch.token] += 1
        self._path_characters += watch.path_characters
        self._update_tenant_usage(watch.tenant, watch.path_characters, 1)

    @contextmanager
    def reserve_subscription(self, token: str, tenant: str) -> Iterator[None]:
        """Reserve an event subscription's slot. `token` and `tenant` are as in `Watch`. Raises TooManyRequests."""
        if len(self) + self._subscription_count >= WATCHES_MAX:
            raise TooManyRequests(
                f"this node has reached its limit of {WATCHES_MAX} watches and subscriptions; use another node"
            )
        if self._subscriptions_by_token[token] >= SUBSCRIPTIONS_PER_TOKEN_MAX:
            raise TooManyRequests(
                f"this token has reached its limit of {SUBSCRIPTIONS_PER_TOKEN_MAX} subscriptions on this node"
            )
        self._require_tenant_capacity(tenant, 0)
        self._update_subscription_counts(token, tenant, 1)
        try:
            yield
        finally:
            self._update_subscription_counts(token, tenant, -1)

    def _update_subscription_counts(self, token: str, tenant: str, change: int) -> None:
        self._subscription_count += change
        self._update_tenant_usage(tenant, 0, change)
        self._subscriptions_by_token[token] += change
        if not self._subscriptions_by_token[token]:
            del self._subscriptions_by_token[token]

    def _require_tenant_capacity(self, tenant: str, path_characters: int) -> None:
        if tenant:
            self._require_capacity_in_share(
                path_characters, tenant, TENANT_SHARE, "this top-level namespace and its descendants"
            )
            self._require_capacity_in_share(
                path_characters, _ALL_TENANTS, ALL_TENANTS_SHARE, "the namespaces other than root"
            )

    def _require_capacity_in_share(self, path_characters: int, tenant: str, share: float, subject: str) -> None:
        has_slot = self._count_by_tenant[tenant] < WATCHES_MAX * share
        if not has_slot or self._path_characters_by_tenant[tenant] + path_characters > PATH_CHARACTERS_MAX * share:
            raise TooManyRequests(f"{subject} have reached their watch quota on this node; poll the paths instead")

    def _update_tenant_usage(self, top_level_namespace: str, path_characters: int, change: int) -> None:
        for tenant in (top_level_namespace, _ALL_TENANTS) if top_level_namespace else ():
            self._count_by_tenant[tenant] += change
            self._path_characters_by_tenant[tenant] += change * path_characters
            if not self._count_by_tenant[tenant]:
                del self._count_by_tenant[tenant], self._path_characters_by_tenant[tenant]

    def unregister(self, task: asyncio.Task[Any]) -> None:
        """Unregister the watch of a task whose client has disconnected, if it has one."""
        watch = self._watches.pop(task, None)
        if watch is None:
            return
        watch.complete(build_empty_result())
        self._path_characters -= watch.path_characters
        self._update_tenant_usage(watch.tenant, watch.path_characters, -1)
        self._count_by_token[watch.token] -= 1
        if not self._count_by_token[watch.token]:
            del self._count_by_token[watch.token]

    def notify_write(self, index: int) -> None:
        """Wake the loop after a write. Called after every batch, so it must be very cheap."""
        self.last_write_index = index
        if self._watches:
            self._has_new_writes.set()

    def close(self, reason: str) -> None:
        """Terminate all watches, and reject new ones until `run` starts again."""
        self._get_node_state = None
        self.indexes.clear()
        self.terminate_all(reason)

    async def run(self, node_state: Callable[[], NodeState]) -> None:
        """Check the watches after each write, and terminate them when their clients should retry on another node."""
        self._get_node_state = node_state
        try:
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(get_aligned_delay(_STATE_POLL_INTERVAL_SECONDS)):
                        await self._has_new_writes.wait()
                if self._watches:
                    self._terminate_outdated_watches(node_state())
                if self._has_new_writes.is_set():
                    self._has_new_writes.clear()
                    await asyncio.sleep(
                        max(_SLEEP_SECONDS_MIN, _SLEEP_TO_CHECK_RATIO * await self._check_all_watches())
                    )
        finally:
            self.close(SEALED)

    def terminate_all(self, reason: str) -> None:
        """Terminate all pending watches with the given reason."""
        for watch in self._watches.values():
            watch.complete(build_empty_result(reason))

    def _terminate_outdated_watches(self, current_state: NodeState) -> None:
        """Terminate each watch that is invalid because the node's cluster state changed after it was registered."""
        for watch in self._watches.values():
            if watch.node_state is not None and (reason := find_end_reason(watch.node_state, current_state)):
                watch.complete(build_empty_result(reason))

    async def _check_all_watches(self) -> float:
        """Check every watch, periodically yielding to other requests. Return the seconds spent checking."""
        pacer = Pacer()
        for watch in list(self._watches.values()):
            if not watch.result.done():
                watch.complete(await _check_watch(watch, pacer))
                await pacer.add_work()
        return pacer.spent_seconds


async def _check_watch(watch: Watch, pacer: Pacer) -> Result | None:
    try:
        return await watch.check(pacer)
    except RequestError, StorageError:
        return build_empty_result(STATE_UNREADABLE)
