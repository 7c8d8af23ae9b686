"""What a join request, which has no token, can make a node do with its cloud identity."""

import asyncio
import socket
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from strongroom_node.runtime.join import ClusterJoiner
from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration


@pytest.fixture
def fail_to_join():
    """Yield a function that requests a join through a closed port, and returns the error."""
    store = SimpleNamespace(settings=SimpleNamespace(node_id="new", address="127.0.0.1:8201"))
    joiner = ClusterJoiner(store, SimpleNamespace(is_initialized=False), lambda: False)

    async def request(auto_join):
        body = {"auto_join": auto_join, "auto_join_scheme": "http", "auto_join_port": closed_socket.getsockname()[1]}
        with pytest.raises(BadRequest) as error:
            await joiner.handle_join_request(body)
        return str(error.value)

    with socket.socket() as closed_socket:
        closed_socket.bind(("127.0.0.1", 0))
        yield request


@pytest.mark.parametrize(("is_denied", "detail"), [(False, "127.0.0.1"), (True, "; allow ")])
async def test_addresses_and_cloud_errors_reach_the_log_but_not_the_caller(group, fail_to_join, is_denied, detail):
    group.add(1)
    if is_denied:
        group.cloud.inject(group.listing_pattern, status=403)
    with capture_logs() as logs:
        assert await fail_to_join(group.auto_join) == "failed to join raft cluster: the node's log has the cause"
    assert detail in str(logs)


@pytest.mark.parametrize(("provider", "key"), [("aws", "endpoint"), ("gce", "credentials_file")])
async def test_request_cannot_redirect_or_choose_the_machines_credentials(group, fail_to_join, tmp_path, key):
    value = group.cloud.url if key == "endpoint" else tmp_path / "key.json"
    assert "set auto_join in retry_join" in await fail_to_join(f"{group.auto_join} {key}={value}")
    assert not group.cloud.requests


@pytest.mark.parametrize("provider", ["aws"])
async def test_requests_cannot_exhaust_the_rate_limit_of_the_account(group, fail_to_join):
    errors = await asyncio.gather(*(fail_to_join(f"{group.auto_join}{number}") for number in [*range(9), 0, 0]))
    assert [number for number, error in enumerate(errors) if "restart it" in error] == [8]
    assert len(group.cloud.find_requests(group.listing_pattern)) == 8


@pytest.mark.parametrize("provider", ["aws"])
async def test_many_unknown_keys_cause_one_log_line(group, fail_to_join):
    with capture_logs() as logs:
        await fail_to_join(group.auto_join + "".join(f" key{number}=a" for number in range(100)))
    assert sum("without effect" in line["event"] for line in logs) == 1
