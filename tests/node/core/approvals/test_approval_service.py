"""A service that is no approver reads waiting requests only with a policy that was written for that."""

import pytest
from support.harness.namespaces import EVERYTHING, create_token
from support.samples.rules import allow, deny

from strongroom_node.sdk.errors import PolicyDenied

REQUEST = allow("sys/control-group/request", "update")
ACCESSORS = allow("auth/token/accessors", "list", "sudo")


@pytest.mark.parametrize("no_default_policy", [False, True])
async def test_approval_service_finds_a_request_and_reads_its_redacted_state(team, no_default_policy):
    pending = await team.defer("alice", "update", data={"password": "s3cret"})
    service = await create_token(team.node, "", REQUEST + ACCESSORS, no_default_policy=no_default_policy)
    assert pending.accessor in (await team.send(service, "list", "auth/token/accessors")).data["keys"]
    state = await team.show(pending, service)
    assert (state["request_path"], state["can_authorize"]) == ("kv/data/prod/db", False)
    assert "s3cret" not in str(state)


@pytest.mark.parametrize("no_default_policy", [False, True])
async def test_default_policy_a_glob_or_the_rule_alone_shows_no_request(team, no_default_policy):
    pending = await team.defer()
    globs = (allow(f"sys/control-group/{end}", "update") + ACCESSORS for end in ("*", "+", "request*"))
    read_only = allow("sys/control-group/request", "read") + ACCESSORS
    for rules in (ACCESSORS, EVERYTHING, REQUEST, REQUEST + allow("auth/token/accessors", "list"), read_only, *globs):
        token = await create_token(team.node, "", rules, no_default_policy=no_default_policy)
        with pytest.raises(PolicyDenied):
            await team.show(pending, token)


async def test_service_of_a_parent_namespace_needs_sudo_on_the_accessors_of_the_child(tenant):
    pending = await tenant.defer()
    accessors = allow("a/auth/token/accessors", "list", "sudo")
    for rules in (REQUEST, allow("a/sys/control-group/request", "update")):
        state = await tenant.show(pending, await create_token(tenant.node, "", rules + accessors))
        assert state["accessor"] == pending.accessor
    for rules in (REQUEST + ACCESSORS, accessors + allow("a/*", "update"), REQUEST + accessors + deny("a/sys/*")):
        token = await create_token(tenant.node, "", rules)
        with pytest.raises(PolicyDenied):
            await tenant.show(pending, token)
