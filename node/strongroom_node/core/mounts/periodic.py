"""Runs the periodic work of engines, on the active node."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Final

import structlog

from strongroom_node.core.mounts.router import Route
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.sdk.mount import Mount

PERIODIC_INTERVAL_SECONDS: Final = 60.0
"""The interval between runs of periodic work, as in Vault. A mount with nothing due costs one storage seek."""

HOOK_TIMEOUT_SECONDS: Final = 30.0
"""The timeout for one mount. A mount with more work continues in the next round."""

HOOK_WAIT_SECONDS: Final = 0.1
"""How long to wait for a mount's hook before starting the next one. Most hooks finish sooner, so few overlap."""

_log = structlog.get_logger("core")


class PeriodicRunner:
    """Runs the `periodic` hook of each mount that declares one. A slow mount does not block the others."""

    def __init__(
        self, mounts: MountTable, get_route: Callable[[Mount], Route], *, is_on_hold: Callable[[Mount], bool]
    ) -> None:
        self._mounts = mounts
        self._get_route = get_route
        self._is_on_hold = is_on_hold

    async def run(self) -> None:
        """Run until canceled. The first round is delayed, so that a newly unsealed node serves requests first."""
        started_at = time.monotonic()
        while True:
            await asyncio.sleep(max(0.0, started_at + PERIODIC_INTERVAL_SECONDS - time.monotonic()))
            started_at = time.monotonic()
            await self.run_hooks()

    async def run_hooks(self) -> float:
        """Run the hook of every untainted mount once. Return the next due time: 0 for soon, infinity for never."""
        started_tasks = []
        async with asyncio.TaskGroup() as hook_tasks:
            for path in list(self._mounts.all()):
                mount = self._mounts.all().get(path)  # the mount table may have changed while earlier hooks ran
                if mount is not None and not mount.tainted:
                    hook_task = hook_tasks.create_task(self._run_mount_hook(mount), name=f"periodic {path}")
                    started_tasks.append(hook_task)
                    await asyncio.wait([hook_task], timeout=HOOK_WAIT_SECONDS)
        return min((hook_task.result() for hook_task in started_tasks), default=math.inf)

    async def _run_mount_hook(self, mount: Mount) -> float:
        try:
            route = self._get_route(mount)
            if route.type.periodic is None:
                return math.inf
            hook = route.type.periodic_during_takeover_hold if self._is_on_hold(mount) else route.type.periodic
            if hook is None:
                return 0.0  # the cluster is on hold after a takeover; the hook runs once the cluster is activated
            async with asyncio.timeout(HOOK_TIMEOUT_SECONDS):
                return await hook(route.engine) or 0.0
        except TimeoutError:
            _log.warning("periodic work timed out; resuming in the next round", path=mount.path)
        except Exception as error:  # noqa: BLE001  -- one engine's failure must not affect the others
            _log.error("periodic work failed", path=mount.path, error=type(error).__name__)
        return 0.0
