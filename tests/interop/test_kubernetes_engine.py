"""The kubernetes secrets engine on a real API server, as an account with only the permissions of the manual."""

# ruff: noqa: F403 -- pytest collects the imported tests again, with this module's fixtures

from contextlib import closing

import hvac
import pytest
from node.engines.kubernetes.test_credentials import *
from node.engines.kubernetes.test_credentials import RBAC, RULES, list_objects
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.manual import PROJECT, Step, read_steps, run_on_dev_server
from support.servers.real_services import running_kubernetes, wait_until

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def cluster():
    with running_kubernetes() as running:
        yield running


def list_allowed(cluster, namespace, token):
    """Return which of four lists a token may read."""
    local = f"/api/v1/namespaces/{namespace}"
    paths = {
        "pods": f"{local}/pods",
        "secrets": f"{local}/secrets",
        "other": "/api/v1/namespaces/engine/pods",
        "all": "/api/v1/pods",
    }
    return [name for name, path in paths.items() if cluster.call("GET", path, token=token)[0] == 200]


@pytest.mark.parametrize("kind", ["Role", "ClusterRole", "existing", "cluster-wide"])
async def test_a_token_has_exactly_the_permissions_of_its_role_until_revocation(node, cluster, namespace, kind):
    if kind == "existing":
        rule = {"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}
        cluster.create(f"{RBAC}/namespaces/{namespace}/roles", "pods", rules=[rule])
        await node.request("update", "k8s/roles/app", generated_role_rules="", kubernetes_role_name="pods")
    elif kind != "Role":
        await node.request("update", "k8s/roles/app", kubernetes_role_type="ClusterRole")
    response = await node.request("update", "k8s/creds/app", cluster_role_binding=kind == "cluster-wide")
    token = response.data["service_account_token"]
    wait_until(lambda: "pods" in list_allowed(cluster, namespace, token))
    assert list_allowed(cluster, namespace, token) == (["pods", "other", "all"] if kind == "cluster-wide" else ["pods"])
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    wait_until(lambda: not list_allowed(cluster, namespace, token))
    assert list(list_objects(cluster, namespace)) == (["roles/pods"] if kind == "existing" else [])


async def test_missing_permission_is_reported_by_name_and_leaves_no_objects(node, cluster, namespace):
    await node.request("update", "k8s/config", service_account_jwt=cluster.create_account(namespace, "weak"))
    await node.request("update", "k8s/roles/app", generated_role_rules="", kubernetes_role_name="pods")
    for verb in ("create", "delete"):
        cluster.grant(namespace, "weak", verb, "serviceaccounts")
    assert 'cannot create resource "rolebindings"' in str(await node.expect_error("update", "k8s/creds/app"))
    assert list(list_objects(cluster, namespace)) == ["serviceaccounts/weak"]


def test_credentials_are_revoked_after_the_active_node_that_issued_them_is_killed(cluster, namespace, config, tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as nodes:
        leader, standby = nodes.leader(), nodes.standbys()[0]
        client = hvac.Client(standby.address, nodes.token)
        with closing(client.adapter):
            client.sys.enable_secrets_engine("kubernetes")
            client.write("kubernetes/config", **config, disable_local_ca_jwt=True)
            client.write("kubernetes/roles/app", allowed_kubernetes_namespaces=namespace, generated_role_rules=RULES)
            client.token = caller = client.auth.token.create(ttl="1h")["auth"]["client_token"]
            token = client.write("kubernetes/creds/app", ttl="1h")["data"]["service_account_token"]
        wait_until(lambda: list_allowed(cluster, namespace, token) == ["pods"])
        nodes.kill(leader)
        # A token lasts at least ten minutes, so the lease ends early with its caller.
        nodes.root(nodes.leader(), "POST", "auth/token/renew", {"token": caller, "increment": 1})
        wait_until(lambda: not list_objects(cluster, namespace) and not list_allowed(cluster, namespace, token))


def test_manual_examples_run_as_printed(cluster, config, tmp_path):
    cluster.create("/api/v1/namespaces", "shop")
    (tmp_path / "cluster-ca.pem").write_text(cluster.ca_pem)
    (tmp_path / "engine-token").write_text(config["service_account_jwt"] + "\n")
    steps = read_steps(PROJECT / "docs/reference/engines/kubernetes.md")
    run_on_dev_server([Step(f"KUBERNETES_URL={cluster.address}\n"), *steps], tmp_path)
