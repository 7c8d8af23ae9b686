"""Every cloud's listing: pages, errors, caching and backoff."""

import asyncio
import math

import pytest
from support.fakes.cloud import CloudResponse

from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.storage import RaftConfig, RetryJoin, StorageConfig
from strongroom_node.ha.join.clouds import discovery
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.sdk.cloud.rest import RESTClient
from strongroom_node.server.diagnosis.external import check_retry_join_targets

pytestmark = pytest.mark.integration


async def resolve(group):
    return await JoinTarget(discovery=group.auto_join).resolve_addresses()


async def test_running_machines_of_all_pages_are_found_with_the_machines_identity(group):
    group.cloud.page_size = 1
    group.add(1, is_listed=False)
    group.add(2)
    group.add(3, is_running=False)
    group.add(4)
    assert await resolve(group) == ["https://127.0.0.2:8200", "https://127.0.0.4:8200"]
    assert not group.cloud.find_requests(group.group_pattern)


async def test_empty_listing_is_reported_and_cached_until_it_expires(group):
    for number in (1, 2):
        with pytest.raises(OSError, match="0 machines match"):
            await resolve(group)
        group.add(number)
    group.cloud.clock.advance(discovery.LISTING_TTL_SECONDS)
    assert len(await resolve(group)) == 2


async def test_throttled_call_is_retried(group):
    group.add(1)
    fault = group.cloud.inject(group.listing_pattern, status=429, times=2)
    assert (await resolve(group), fault.hits) == (["https://127.0.0.1:8200"], 2)


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ({"status": 403}, "; allow (ec2:DescribeInstances|.*/networkInterfaces/read|compute.instances.list)$"),
        ({"status": 429}, "throttled"),
        ({"status": 500}, "500"),
        ({}, "unreachable"),
        ({"response": CloudResponse(200, {"value": [{"id": 1}], "items": 1})}, "unexpected response|status 200"),
    ],
)
async def test_failed_listing_names_its_cause_and_is_repeated_only_after_a_backoff(group, fault, message):
    group.add(1)
    group.cloud.inject(group.listing_pattern, times=math.inf, **fault)
    for _ in range(2):
        with pytest.raises(OSError, match=message):
            await resolve(group)
        group.cloud.faults.clear()
    group.cloud.clock.advance(discovery.FAILURE_BACKOFF.initial_seconds)
    assert await resolve(group)


@pytest.mark.parametrize("provider", ["azure"])
async def test_listing_that_hangs_times_out(group, monkeypatch):
    monkeypatch.setattr(discovery, "TIMEOUT_SECONDS", 0.01)
    monkeypatch.setattr(RESTClient, "call", lambda *_arguments, **_options: asyncio.Event().wait())
    with pytest.raises(OSError, match="did not respond"):
        await resolve(group)


def test_diagnose_reports_a_missing_permission(group):
    group.cloud.inject(group.listing_pattern, status=403)
    raft = RaftConfig(retry_join=(RetryJoin(auto_join=group.auto_join),))
    (finding,) = check_retry_join_targets(ServerConfig(storage=StorageConfig("raft", raft=raft)))
    assert "; allow " in str(finding)
