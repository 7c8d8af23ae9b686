"""Parse and compile policies for the operator tools, on a thread if they are large."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from strongroom_node.policy.parse import PolicyInvalid
from strongroom_node.policy.rules import Policy
from strongroom_node.policy.store import INLINE_CHARACTERS_MAX, StoredPolicy
from strongroom_node.sdk.errors import BadRequest

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def run_in_thread_if_large[T](
    engine: SystemEngine, policies: Iterable[Policy | StoredPolicy], work: Callable[..., T], *arguments: Any
) -> T:
    """Call `work(*arguments)`: on a thread if `policies` are large, otherwise on the event loop."""
    if sum(len(policy.text) for policy in policies) > INLINE_CHARACTERS_MAX:
        return await engine.system.run_blocking(work, *arguments)
    return work(*arguments)


async def parse_policies(engine: SystemEngine, stored: list[StoredPolicy]) -> tuple[Policy, ...]:
    """Parse policies, on a thread if that is slow. Raises BadRequest."""
    unparsed = [policy for policy in stored if policy.policy is None]
    try:
        return await run_in_thread_if_large(engine, unparsed, lambda: tuple(policy.parse() for policy in stored))
    except PolicyInvalid as error:
        raise BadRequest(str(error)) from None
