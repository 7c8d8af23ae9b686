"""Health and metrics of the external systems that engines use, as reported by `GET sys/connections`.

    health = engine.system.get_health_tracker("pg")     # the external system's name; "" if the mount has only one
    health.require_reachable()                          # first step of a client request: fails fast in an outage
    with health.track_waiting():                        # around queueing; raises Unavailable if the queue is full
        await lock.acquire()
    with health.track_call(OPERATION_CREATE):           # around each call; each operation is timed separately
        async with asyncio.timeout(5):                  # inside, so that a timeout is recorded
            await session.execute(statement)

Use the same system name as in the `system` argument of `engine.system.prepare_intent` and `engine.system.schedule`. The
operation is a metrics label, such as "login", `OPERATION_CREATE` or `OPERATION_REVOKE`.

The outcome of the `track_call` block sets the system's health. OSError (including ConnectionError and TimeoutError) and
SystemUnreachable mean that the system is unreachable. The engine's message needs only the reason: `track_call` adds the
system's name. SystemRejected means that the system rejects the engine's configuration, for example its
password. Any other outcome means that the system responded. Translate driver errors into these exceptions inside
`track_call`, with a message that contains no secret.

Revocations and tasks need no `require_reachable`: they have their own retry schedule.

    ENGINE = EngineType(..., list_external_systems=lambda engine: CONFIG.names(engine))

lists the systems that a mount is configured for, so that they are reported before their first call. A node discards
this health state when it stops being active. `retry_revocations` lets the next request try the system immediately.
"""

from contextlib import AbstractContextManager
from typing import Final, Protocol

from strongroom_node.sdk.deprecation import keep_released_names, renamed_members

OPERATION_CREATE: Final = "make"
"""The `operation` metrics label of the calls that an engine sends to create a credential or an account."""

OPERATION_REVOKE: Final = "remove"
"""The `operation` metrics label of the calls that an engine sends to revoke a credential or delete an account."""


@renamed_members(asking="track_call", waiting="track_waiting", require="require_reachable")
class HealthTracker(Protocol):
    """The health of one external system, across all of the engine's connections to it."""

    def require_reachable(self) -> None:
        """Raise SystemUnreachable while the system is unreachable. An occasional caller is let through as a probe."""

    def track_waiting(self) -> AbstractContextManager[None]:
        """Count and time a queued request. Raises Unavailable if the queue is full."""

    def track_call(self, operation: str) -> AbstractContextManager[None]:
        """Time one call and update the system's health from its outcome. `operation` must have low cardinality."""


keep_released_names(__name__, Connection="HealthTracker")
