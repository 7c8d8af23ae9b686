"""The `k8s` provider of `auto_join`, and the poll of the bootstrap election through it."""

import pytest
from support.fakes.kubernetes import POD_TOKEN, build_pod, running_pod_api, write_kubeconfig

from strongroom_node.ha.join.bootstrap_election import NodeReport, NodeState
from strongroom_node.ha.join.queries import PodQuery, parse_auto_join
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.kubernetes import client
from strongroom_node.server.self_init import polling


@pytest.fixture
def api(tmp_path):
    with running_pod_api(tmp_path) as fake:
        yield fake


@pytest.fixture
def poll(api, monkeypatch):
    """Poll as the node on port 1. Every node is empty, and its incarnation is its port."""

    async def request_seal_status(target):
        return {"initialized": False, "self_init": {"state": "empty", "incarnation": target.api_address.split(":")[2]}}

    monkeypatch.setattr(polling, "request_seal_status", request_seal_status)
    target = JoinTarget(discovery=f"{api.auto_join} field_selector=status.phase=Running")
    return lambda *listed: polling.poll_nodes([target, *listed], "1")


def test_quoted_values_may_contain_spaces_and_equals_signs():
    text = 'provider=k8s namespace=prod label_selector="a=b, c in (d)" field_selector=e=f host_network=true'
    assert parse_auto_join(text) == PodQuery("prod", "a=b, c in (d)", "e=f", uses_host_network=True)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("provider=k8s namespace=../x", "not a valid Kubernetes name"),
        ("provider=k8s host_network=maybe", "true or false"),
        ("provider=k8s labels=x", 'no key "labels"'),
        ('provider=k8s label_selector="a', "key=value pairs"),
        ("provider=linode api_token=x", '"linode" is not supported; use aws, azure, gce, k8s, dns'),
    ],
)
def test_invalid_query_is_rejected(text, message):
    with pytest.raises(BadRequest, match=message):
        parse_auto_join(text)


async def test_only_running_and_ready_pods_that_match_are_joined(api):
    unrelated = build_pod("unrelated", 5)
    unrelated["metadata"]["labels"] = {}
    api.pods = [
        build_pod("default-port", podIP="::1"),
        build_pod("number", 1),
        build_pod("named", "api", hostIP="127.0.0.2"),
        build_pod("unknown-port", "other"),
        build_pod("unready", 2, is_ready=False),
        build_pod("pending", 3, phase="Pending"),
        build_pod("no-address", 4, podIP=""),
        unrelated,
    ]
    for options, addresses in {
        "": ["https://[::1]:8200", "https://127.0.0.1:1", "https://127.0.0.1:8300"],
        "host_network=true": ["https://127.0.0.2:8400"],
        "field_selector=metadata.name=number": ["https://127.0.0.1:1"],
    }.items():
        assert await JoinTarget(discovery=f"{api.auto_join} {options}").resolve_addresses() == addresses


async def test_service_account_of_the_pod_is_used_without_a_kubeconfig(api, tmp_path, monkeypatch):
    api.pods = [build_pod("a")]
    monkeypatch.setattr(client, "POD_DIRECTORY", tmp_path)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "absent"))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", api.address.rpartition(":")[2])
    target = JoinTarget(discovery="provider=k8s")
    with pytest.raises(OSError, match="no service account token"):
        await target.resolve_addresses()
    (tmp_path / "token").write_text(POD_TOKEN)
    assert await target.resolve_addresses() == ["https://127.0.0.1:8200"]


@pytest.mark.parametrize(
    ("user", "options", "message"),
    [
        ({"token": POD_TOKEN}, "", "0 pods in the namespace default match"),
        ({"token": POD_TOKEN}, "namespace=other", "grant `list` on pods"),
        ({"token": "wrong"}, "", "status 401: check the credentials"),
        ({"exec": {"command": "login"}}, "", "exec is not supported"),
        ({"client-certificate-data": "AAAA"}, "", "is not a kubeconfig"),
    ],
)
async def test_failed_discovery_names_its_cause(api, user, options, message):
    write_kubeconfig(api.kubeconfig, api.address, api.ca.cert_pem.bytes().decode(), **user)
    with pytest.raises(OSError, match=message):
        await JoinTarget(discovery=f"{api.auto_join} {options}").resolve_addresses()


async def test_poll_includes_unready_pods_and_counts_a_listed_pod_once(api, poll):
    api.pods = [build_pod("a", 1), build_pod("b", 2, is_ready=False), build_pod("backup", 3, owner="Job")]
    assert await poll(JoinTarget("https://localhost:2")) == {
        f"https://127.0.0.1:{port}": NodeReport(NodeState.EMPTY, incarnation=port) for port in "12"
    }


@pytest.mark.parametrize(
    ("pods", "replicas", "reason"),
    [
        ([], None, "this node is not among"),
        ([build_pod("b", 2), build_pod("c", 3)], None, "this node is not among"),
        ([build_pod("a", 1)], None, "only one pod matches"),
        ([build_pod("a", 1), build_pod("b", 2), build_pod("c", phase="Pending")], None, "the pod c is not running"),
        ([build_pod("a", 1, owner="StatefulSet")], 2, "only 1 of the 2 pods"),
        ([build_pod("a", 1, owner="StatefulSet")], None, "grant `get` on statefulsets"),
        ([build_pod("a", 1, owner="DaemonSet")], None, "may have other nodes"),
    ],
)
async def test_poll_blocks_the_election_if_a_node_may_be_missing(api, poll, pods, replicas, reason):
    api.pods = pods
    api.replicas = replicas
    assert reason in (await poll())["auto_join"]


async def test_only_replica_of_a_stateful_set_has_no_peers_to_wait_for(api, poll):
    api.pods = [build_pod("a", 1, owner="StatefulSet")]
    api.replicas = 1
    assert await poll() == {}
