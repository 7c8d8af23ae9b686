"""What join requests, which have no token, can make an uninitialized node run and disclose."""

import asyncio
import os
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from support.harness.polling import wait_until

from strongroom_node.ha.join.client import JoinUnavailable
from strongroom_node.ha.join.kubeconfig import load_client
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.runtime import join
from strongroom_node.sdk.errors import BadRequest


@pytest.fixture
async def joiner(monkeypatch):
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    store = SimpleNamespace(settings=SimpleNamespace(node_id="new", address="127.0.0.1:8201"))
    joiner = join.ClusterJoiner(store, SimpleNamespace(is_initialized=False), lambda: False)
    yield joiner
    await joiner.stop()


async def test_only_the_latest_different_requests_are_retried_beside_retry_join(joiner, monkeypatch):
    attempts = []

    class FailingClient:
        def __init__(self, _candidate, targets):
            self._address = targets[0].api_address

        async def request_invitation(self):
            attempts.append(self._address)
            raise JoinUnavailable("unreachable")

    monkeypatch.setattr(join, "JoinClient", FailingClient)
    monkeypatch.setattr(join, "RETRY_INTERVAL_SECONDS", 0)
    monkeypatch.setattr(JoinTarget, "create_tls_context", lambda _target: None)  # loading the system's CAs is slow
    configured, *requested = (f"http://node-{number}.test" for number in range(20))
    joiner.start([JoinTarget(configured)], non_voter=False)
    repeated = requested[-join.RETRIED_REQUESTS_MAX - 1]  # the oldest one when it is sent again
    for address in [*requested[:-1], repeated, *requested[-1:] * 20]:
        assert await joiner.handle_join_request({"leader_api_addr": address, "retry": True}) == {"joined": True}
        await asyncio.sleep(0)
    attempts.clear()
    await wait_until(lambda: len(attempts) > 50)
    assert set(attempts) == {configured, repeated, *requested[1 - join.RETRIED_REQUESTS_MAX :]}
    assert sum(task.get_name() == "joining" for task in asyncio.all_tasks()) == 1 + join.RETRIED_REQUESTS_MAX


@pytest.mark.parametrize(
    ("size", "cause"), [(0, "no kubeconfig file"), (1, "not a kubeconfig"), (9 << 20, "too large")]
)
async def test_caller_gets_the_same_error_for_every_invalid_kubeconfig(joiner, tmp_path, monkeypatch, size, cause):
    file = tmp_path / "file"
    if size:
        file.touch()
        os.truncate(file, size)
    monkeypatch.setenv("KUBECONFIG", str(file))
    with capture_logs() as logs, pytest.raises(BadRequest) as error:
        await joiner.handle_join_request({"auto_join": "provider=k8s"})
    assert str(error.value) == "failed to join raft cluster: the node's log has the cause"
    assert cause in str(logs)


@pytest.mark.parametrize("should_retry", [False, True])
async def test_request_that_names_a_kubeconfig_is_rejected(joiner, tmp_path, should_retry):
    body = {"auto_join": f"provider=k8s kubeconfig={tmp_path}/file", "retry": should_retry}
    with pytest.raises(BadRequest, match="cannot name a kubeconfig"):
        await joiner.handle_join_request(body)


def test_size_limit_applies_to_a_file_that_reports_no_size(tmp_path, monkeypatch):
    file = tmp_path / "file"
    file.touch()
    empty_status = file.stat()  # as for the files in /proc
    os.truncate(file, 9 << 20)
    with monkeypatch.context() as patch:
        patch.setattr(type(file), "stat", lambda _path, **_options: empty_status)
        with pytest.raises(OSError, match="too large"):
            load_client(str(file), {})
