"""The bootstrap election among cloud machines: no listing may lead to a second cluster."""

import math
from urllib.parse import urlsplit

import msgspec
import pytest

from strongroom_node.ha.join.bootstrap_election import BootstrapElection, NodeState
from strongroom_node.ha.join.client import JoinUnavailable
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.server.self_init import polling

pytestmark = pytest.mark.integration


class EmptyNodes:
    """The elections of machines 1 to 3. `statuses` overrides a machine's seal status; other machines are down."""

    def __init__(self, group):
        self.targets = [JoinTarget(discovery=group.auto_join)]
        self.elections = {number: BootstrapElection(f"n{number}", f"process-{number}") for number in (1, 2, 3)}
        self.statuses = {}

    async def request_seal_status(self, target):
        number = int(urlsplit(target.api_address).hostname.rpartition(".")[2])
        if number in self.statuses:
            return self.statuses[number]
        if number not in self.elections or target.api_address.startswith("http:"):
            raise JoinUnavailable("Connection refused")
        report = self.elections[number].build_report(NodeState.EMPTY)
        return {"initialized": False, "self_init": msgspec.to_builtins(report)}

    async def poll(self, *numbers):
        """Let these nodes poll in turn, and return the last decision."""
        for number in numbers:
            election = self.elections[number]
            decision = election.decide(NodeState.EMPTY, await polling.poll_nodes(self.targets, election.incarnation))
        return decision

    async def elect(self):
        return await self.poll(2, 3, 1, 1)


@pytest.fixture
def nodes(group, monkeypatch):
    nodes = EmptyNodes(group)
    monkeypatch.setattr(polling, "request_seal_status", nodes.request_seal_status)
    return nodes


def add_machines(group, *numbers, **options):
    for number in numbers:
        group.add(number, **options)


async def test_complete_group_elects_one_bootstrap_node(group, nodes):
    add_machines(group, 1, 2, 3)
    assert (await nodes.elect()).is_bootstrap_node
    assert "n1 is initializing" in (await nodes.poll(2)).reason


@pytest.mark.parametrize(
    ("numbers", "size", "reason"),
    [((), 3, "no machine matches"), ((1,), 1, "fewer than 3"), ((1, 2, 3), 5, "its desired size is 5")],
)
async def test_incomplete_group_elects_no_node(group, nodes, numbers, size, reason):
    add_machines(group, *numbers)
    group.resize(size)
    assert reason in (await nodes.elect()).reason


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"is_listed": False}, "is not listed yet"),
        ({"is_running": False, "is_member": False}, "is not running"),
        ({"is_member": False}, "Connection refused"),
    ],
)
async def test_three_new_machines_wait_for_an_old_one(group, nodes, options, reason):
    add_machines(group, 1, 2, 3)
    group.add(4, **options)
    assert reason in (await nodes.elect()).reason


async def test_stale_listing_without_this_machine_elects_no_node(group, nodes):
    add_machines(group, 2, 3, 4)
    nodes.elections[4] = BootstrapElection("n4", "process-4")
    assert "this node is not among" in (await nodes.elect()).reason


async def test_member_that_is_listed_only_after_the_claim_stops_the_election(group, nodes):
    add_machines(group, 1, 2, 3)
    assert await nodes.poll(2, 3, 1) == (False, "")
    group.add(4, is_member=False)
    nodes.statuses[4] = {"initialized": True}
    assert "belongs to a cluster" in (await nodes.poll(1)).reason


@pytest.mark.parametrize("failure", ["first page", "last page", "group"])
async def test_call_that_fails_after_the_claim_stops_the_election(group, nodes, failure):
    add_machines(group, 1, 2, 3)
    assert await nodes.poll(2, 3, 1) == (False, "")
    if failure == "last page":
        group.cloud.page_size = 3
        group.add(4, is_member=False)
    pattern = group.group_pattern if failure == "group" else group.listing_pattern
    group.cloud.inject(pattern, status=403, skip=int(failure == "last page"), times=math.inf)
    assert "; allow " in (await nodes.poll(1, 1)).reason


@pytest.mark.parametrize("statuses", [{3: {"initialized": True}}, {n: {"initialized": False} for n in (1, 2, 3)}])
async def test_group_is_not_read_by_nodes_that_join_or_wait_for_an_operator(group, nodes, statuses):
    add_machines(group, 1, 2, 3)
    nodes.statuses = statuses
    assert (await nodes.poll(1)).reason
    assert not group.cloud.find_requests(group.group_pattern)


@pytest.mark.parametrize("is_member", [True, False])
async def test_node_without_stanzas_defers_only_if_a_group_confirms_the_listing(group, nodes, is_member):
    add_machines(group, 1, 2, 3, is_member=is_member)
    nodes.statuses[3] = {"initialized": False}
    assert ("run `operator init`" in (await nodes.poll(1)).reason) != is_member
    assert nodes.elections[1].build_report(NodeState.EMPTY).requests_deferral == is_member


@pytest.mark.parametrize("provider", ["aws"])
async def test_second_query_does_not_hide_the_failures_of_the_first(group, nodes):
    add_machines(group, 1, 2, 3)
    nodes.targets.insert(0, JoinTarget(discovery=group.auto_join, scheme="http"))
    assert "Connection refused" in (await nodes.elect()).reason


@pytest.mark.parametrize("provider", ["aws"])
async def test_too_many_machines_are_not_polled(group, nodes):
    add_machines(group, *range(1, 66))
    assert "more than 64" in (await nodes.poll(1)).reason


@pytest.mark.parametrize("provider", ["azure"])
async def test_machine_with_two_addresses_counts_once_unless_one_has_a_member(group, nodes):
    add_machines(group, 1, 2, 3)
    group.add_interface(2, "second", "127.0.0.9")
    assert (await nodes.elect()).is_bootstrap_node
    nodes.statuses[9] = {"initialized": True}
    assert "belongs to a cluster" in (await nodes.poll(1)).reason


@pytest.mark.parametrize("provider", ["gce"])
async def test_unreachable_zone_blocks_the_election_but_not_a_join(group, nodes):
    add_machines(group, 1, 2, 3)
    group.cloud.compute.unreachable_zones.add("us-west1-a")
    assert "cannot list the instances in zones/us-west1-a" in (await nodes.elect()).reason
    assert len(await nodes.targets[0].resolve_addresses()) == 3
    nodes.targets = [JoinTarget(discovery=f"{group.auto_join} zone_pattern=us-east1-.")]
    assert (await nodes.elect()).is_bootstrap_node


@pytest.mark.parametrize("text", ["aws tag_key=k service=ecs", "azure tag_name=a tag_value=b"])
def test_selection_without_a_group_can_only_join(text):
    assert "operator init" in polling.explain_join_only([JoinTarget(discovery=f"provider={text}")])
