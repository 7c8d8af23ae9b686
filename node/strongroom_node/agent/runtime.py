"""The state that all components of a running agent share: its configuration, clock and metrics."""

import asyncio
import math
import signal
from dataclasses import dataclass
from typing import Final

from strongroom_client.common.clock import Clock, wait_for_event
from strongroom_node.agent.config.schema import AgentConfig
from strongroom_node.agent.metrics import AgentMetrics

FORWARDED_SIGNALS: Final = (signal.SIGUSR1, signal.SIGUSR2, signal.SIGWINCH)
"""The signals that the agent passes to the child of `exec`, and ignores without one."""


@dataclass(slots=True)
class Runtime:
    """The agent's shared state. A reload replaces `config`, so do not cache it."""

    config: AgentConfig
    clock: Clock
    metrics: AgentMetrics

    async def wait_until(self, event: asyncio.Event, deadline: float | None) -> bool:
        """Wait for an event, at most until a time on the monotonic clock. Return whether the event is set."""
        timeout_seconds = math.inf if deadline is None else deadline - self.clock.monotonic()
        return await wait_for_event(self.clock, event, timeout_seconds)

    async def sleep_splay(self, splay_seconds: float) -> None:
        """Sleep for a random time of up to `splay_seconds`, so that many agents do not act at the same moment."""
        if splay_seconds > 0:
            await self.clock.sleep(splay_seconds * self.clock.random())
