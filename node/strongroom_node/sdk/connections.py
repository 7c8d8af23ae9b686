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

Inside `track_call`, translate each failure into one of five classes, with a message that contains no secret:

| Class | Exception | Status | Retry | State | Also fails |
|---|---|---|---|---|---|
| Bad input | BadRequest | 400 | no | ok | nothing |
| One object | ObjectUnusable | 502 | no | refused, until that object works | nothing |
| Throttled | SystemThrottled | 503 | within the deadline | slow; refused after a minute | nothing |
| Outage | SystemUnreachable, OSError | 503 | by a probe, with backoff | away | all requests, without a call |
| Wrong configuration | SystemRejected | 500 | no | refused | nothing |

An HTTP client takes the statuses for throttling and outages from `sdk/web/status.py`.

The states "refused" and "away" fire an alert. Throttling and outages do not use up the attempts of a revocation or a
task, and their message needs only the reason: `track_call` adds the system's name. OSError includes ConnectionError and
TimeoutError. Any other exception means that the system responded.

Revocations and tasks need no `require_reachable`: they have their own retry schedule.

    ENGINE = EngineType(..., list_external_systems=lambda engine: CONFIG.names(engine))

lists the systems that a mount is configured for, so that they are reported before their first call. A node discards
this health state when it stops being active. `retry_revocations` lets the next request try the system immediately.

A login needs no token, and its input may be what makes a system fail, stall or throttle. So an auth method does not
track its logins' calls, but declares `EngineType.create_probe`. After a login has failed on any node with
SystemUnreachable, UpstreamFailed or LoginSystemFailed, or was canceled, the active node tracks a call of that `Probe`.
A successful login counts as a successful call.
"""

from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import Final, Protocol

OPERATION_CREATE: Final = "make"
"""The `operation` metrics label of the calls that an engine sends to create a credential or an account."""

OPERATION_REVOKE: Final = "remove"
"""The `operation` metrics label of the calls that an engine sends to revoke a credential or delete an account."""


type Probe = Callable[[], Awaitable[object]]
"""Calls an auth method's external system without any caller's input. Raises SystemUnreachable or SystemRejected."""


IS_PROBING: Final = ContextVar("is_probing", default=False)
"""Whether the current task runs a `Probe`. Its requests have their own limit, which logins cannot exhaust."""


class HealthTracker(Protocol):
    """The health of one external system, across all of the engine's connections to it."""

    def require_reachable(self) -> None:
        """Raise SystemUnreachable while the system is unreachable. An occasional caller is let through as a probe."""

    def track_waiting(self) -> AbstractContextManager[None]:
        """Count and time a queued request. Raises Unavailable if the queue is full."""

    def track_call(self, operation: str, *, object_name: str = "") -> AbstractContextManager[None]:
        """Time one call and update the system's health from its outcome. `operation` must have low cardinality.

        `object_name` describes a configured object that the call uses, such as `key "ca"`. Its failure is reported
        until a call with the same name succeeds.
        """
