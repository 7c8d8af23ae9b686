"""The problems of a node under load."""

from typing import Final

from strongroom_node.problems import commands
from strongroom_node.problems.problem import Alert, ProblemType

CALLER_FLOOD: Final = ProblemType(
    "caller_flood",
    "warning",
    "{subject} sends {rate} requests a second, {share} of all on this node",
    f"Stop it, or limit each caller of the mount with {commands.LIMIT_RATE}. If the load is intended, choose a rate"
    " above it.",
    Alert(
        "StrongroomCallerFlood",
        "one caller sends most of the requests of {{ $labels.instance }}",
        duration="10m",
    ),
)

OVERLOADED: Final = ProblemType(
    "overloaded",
    "warning",
    "The node rejects requests because it is overloaded",
    f"Find the busiest caller with {commands.LIST_CALLERS}, and limit it with {commands.LIMIT_RATE}. Otherwise add"
    " CPUs.",
    Alert(
        "StrongroomOverloaded",
        "the {{ $labels.queue }} queue of {{ $labels.instance }} rejects {{ $value | humanize }} requests a second",
        "sum without (reason) (rate(vault_overload_rejected[2m])) > 0.1",
        duration="5m",
    ),
    causes=("caller_flood",),
)

SLOW_REQUESTS: Final = ProblemType(
    "slow_requests",
    "warning",
    "One request in a hundred takes {milliseconds} ms or more",
    'Find the slow requests with "strongroom read -format=json sys/in-flight-req" (needs read on'
    " sys/in-flight-req), and limit their caller. If the active node's machine is slow, run \"strongroom operator"
    ' step-down" (needs create, update and sudo on sys/step-down).',
    Alert(
        "StrongroomSlow",
        "p99 request latency is {{ $value | humanize }} ms on {{ $labels.instance }}",
        'vault_core_handle_request{quantile="0.99"} > $threshold',
        duration="5m",
    ),
    threshold=1000,
    delay_seconds=30,
    causes=("caller_flood", "overloaded", "loop_stalls"),
)

LOOP_STALLS: Final = ProblemType(
    "loop_stalls",
    "warning",
    "The event loop was blocked for {period} within ten minutes",
    f'"event loop stalled" in the log names the request. Limit its route with {commands.LIMIT_RATE}, or give the'
    " node more CPU time.",
    Alert(
        "StrongroomStalls",
        "the event loop of {{ $labels.instance }} was blocked for {{ $value | humanize }} s within ten minutes",
        "increase(vault_runtime_loop_stall_sum[10m]) / 1000 > $threshold",
    ),
    threshold=3,
    causes=("caller_flood",),
)
