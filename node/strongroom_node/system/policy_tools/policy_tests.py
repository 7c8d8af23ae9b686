"""`sys/policies/test`: run policy tests for clients that lack the CLI."""

import time
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.policy.assertions import PolicyTestsInvalid, run_policy_tests
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import BULK_LENGTH_MAX, AnyValue, Int, Map
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

BODY_BYTES_MAX: Final = 256 << 10
"""Size limit of the request body; the CLI has none. Every test may compile every policy, so work is quadratic."""

CPU_SECONDS_MAX: Final = 3.0
"""CPU time limit of a test run. 1,000 tests take 0.6 s.

The limit is needed because a run occupies a shared worker thread even after its client disconnects.
"""


async def run_tests(engine: SystemEngine, request: Request) -> Response:
    """Run the policy tests in the request's files. No stored policy is read."""
    files = request.get("files", {})
    if not all(isinstance(text, str) for text in files.values()):
        raise BadRequest("files must map file names to their contents")
    try:
        return Response(data=await engine.system.run_long(_run_within_budget, files, engine.components.now()))
    except PolicyTestsInvalid as error:
        raise BadRequest(str(error)) from None


def _run_within_budget(files: dict[str, str], now: float) -> dict[str, Any]:
    deadline = time.thread_time() + CPU_SECONDS_MAX

    def check_deadline() -> None:
        if time.thread_time() > deadline:
            raise BadRequest(
                f"the tests need more than {CPU_SECONDS_MAX:g} seconds of CPU time; "
                "send fewer at once, or run them with `strongroom policy test`"
            )

    return run_policy_tests(files, now, before_assertion=check_deadline)


PATHS: Final = (
    Path(
        "policies/test",
        fields={
            "files": Map(
                "Contents of the policy and test files, by file name.", required=True, max_length=BULK_LENGTH_MAX
            )
        },
        update=run_tests,
        where=Where.ANY_NODE,
        in_namespaces=True,
        body_bytes_max=BODY_BYTES_MAX,
        response_fields={
            "tests": Int("The number of tests."),
            "assertions": Int("The number of requests that were checked."),
            "failures": AnyValue("Failures, with file, line, test, expected, request and summary."),
            "warnings": AnyValue("Likely mistakes in the tests, if there are any."),
        },
        reaches=Reach.OWN_OBJECTS,
        help="Check policies against assertions about requests.",
    ),
)
