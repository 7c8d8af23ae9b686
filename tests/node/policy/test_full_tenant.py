"""With all of a tenant's limits reached together, a request's work on the event loop and its memory stay bounded.

Work is counted in calls of Python functions. `python -m benchmarks stalls --only tenant` measures the time.
"""

import pytest
from support.harness.faults.pauses import count_most_calls
from support.harness.node import running_node
from support.samples.full_tenant import FullTenant, build_policies

from strongroom_node.policy.acl import PolicySet
from strongroom_node.policy.limits import LIMITS, TENANT_BYTES_MAX, count_lists
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.request import Operation

pytestmark = pytest.mark.integration

CALLS_MAX = 200_000
"""A call with the work inside it takes up to 0.4 us, so this many stay below 100 ms."""


async def test_policies_at_all_limits_fit_into_the_share_and_take_bounded_work_for_a_check():
    policies = tuple(parse_policy(name, text) for name, text in build_policies().items())
    counts = zip(LIMITS, count_lists(policies), strict=True)
    assert [limit.name for limit, count in counts if count < 0.99 * limit.maximum] == ["characters", "rules"]
    assert "memory limit" in PolicySet(policies, int(0.9 * TENANT_BYTES_MAX)).limit_violation
    acl = PolicySet(policies, TENANT_BYTES_MAX).compile_acl(IdentityContext("id", "name"), 0)

    async def check_requests():
        assert len(acl.check(Operation.READ, "kv/data/controlled").control_groups) == 256
        assert len(acl.check(Operation.READ, "kv/data/mfa").mfa_methods) == 64
        assert acl.check(Operation.UPDATE, "kv/data/constrained", {"p0": "x" * 100}).allowed
        assert acl.check(Operation.LIST, "kv/data/event").event_types.matches("kv-v2/data-write")

    assert await count_most_calls(check_requests()) < CALLS_MAX


@pytest.mark.slow
@pytest.mark.timeout(600)
async def test_work_between_event_loop_yields_is_bounded():
    async with running_node() as node:
        tenant = FullTenant(node)
        await tenant.set_up()
        calls = {each[1]: await count_most_calls(tenant.send(*each)) for each in tenant.list_policy_requests()}
        await tenant.add_approvals()
        calls |= {each[1]: await count_most_calls(tenant.send(*each)) for each in tenant.list_approval_requests()}
        async with tenant.subscribe() as write_secret:
            calls["event"] = await count_most_calls(write_secret())
    assert {path: count for path, count in calls.items() if count > CALLS_MAX} == {}


@pytest.mark.slow
@pytest.mark.timeout(600)
async def test_no_request_takes_more_memory_than_the_share_of_the_tenant():
    async with running_node() as node:
        tenant = FullTenant(node)
        await tenant.set_up()
        assert await tenant.measure_peak_bytes(tenant.list_policy_requests()) < TENANT_BYTES_MAX
