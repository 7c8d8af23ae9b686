"""Tokens and their objects, on a fake API. `tests/interop` runs the same tests on a real one."""

import dataclasses
import json
import secrets
from contextlib import contextmanager

import pytest
import trustme
from support.fakes.kubernetes import FakeObjectStore
from support.fakes.scripted_auth import log_in, mount_scripted
from support.fakes.vault import TLSServer, running_fake
from support.harness.due_work import revoke_all_due
from support.harness.hold import activate, try_everything_on_hold, try_own_credential
from support.harness.namespaces import create_namespaces, run_due_work
from support.harness.node import running_node
from support.servers.real_services import Kubernetes

from strongroom_node.engines.kubernetes import credentials
from strongroom_node.sdk.errors import BadRequest, SystemRejected, SystemUnreachable
from strongroom_node.sdk.kubernetes import client
from strongroom_node.sdk.parsing.encoding import decode_base64url
from strongroom_node.sdk.web import WebRequestFailed

pytestmark = pytest.mark.integration

RBAC = "/apis/rbac.authorization.k8s.io/v1"
RULES = 'rules:\n- apiGroups: [""]\n  resources: [pods]\n  verbs: [list]\n'


@pytest.fixture(scope="module")
def cluster():
    ca = trustme.CA()
    with running_fake(TLSServer, FakeObjectStore(), ca=ca) as fake:
        yield Kubernetes(int(fake.address.rpartition(":")[2]), ca.cert_pem.bytes().decode())


@pytest.fixture(scope="module")
def config(cluster):
    cluster.create("/api/v1/namespaces", "engine")
    token = cluster.create_engine_account("engine")
    return {"kubernetes_host": cluster.address, "kubernetes_ca_cert": cluster.ca_pem, "service_account_jwt": token}


@pytest.fixture
def namespace(cluster):
    name = f"test-{secrets.token_hex(4)}"
    cluster.create("/api/v1/namespaces", name, {"labels": {"team": name}})
    return name


@pytest.fixture
async def node(config, namespace, monkeypatch, tmp_path):
    monkeypatch.setattr(credentials, "IN_FLIGHT_SECONDS_MAX", 0.001)
    monkeypatch.setattr(client, "POD_DIRECTORY", tmp_path)
    async with running_node() as running:
        await running.request("update", "sys/mounts/k8s", type="kubernetes")
        await running.request("update", "k8s/config", **config)
        role = {"allowed_kubernetes_namespaces": namespace, "generated_role_rules": RULES, "token_default_ttl": "1h"}
        await running.request("update", "k8s/roles/app", **role, extra_labels={"test": namespace})
        yield running


def list_objects(cluster, namespace):
    """Return the metadata of a test's objects by `collection/name`."""
    local = [f"{RBAC}/namespaces/{namespace}/{kind}" for kind in ("roles", "rolebindings")]
    paths = [
        f"/api/v1/namespaces/{namespace}/serviceaccounts",
        *local,
        f"{RBAC}/clusterroles",
        f"{RBAC}/clusterrolebindings",
    ]
    return {
        f"{path.rpartition('/')[2]}/{item['metadata']['name']}": item["metadata"]
        for path in paths
        for item in cluster.call("GET", path)[1]["items"]
        if "/namespaces/" in path or item["metadata"].get("labels", {}).get("test") == namespace
    }


def read_claims(response):
    return json.loads(decode_base64url(response.data["service_account_token"].split(".")[1]))


async def advance(node, seconds):
    node.time += seconds
    await revoke_all_due(node.core.components.expiration)


@contextmanager
def interrupt(number, when):
    """Lose the connection `before` or `after` the API handles the request with this number."""
    calls, original = [], client.KubernetesClient.send

    async def send(self, *arguments):
        calls.append(arguments)
        is_lost = len(calls) == number
        response = None if is_lost and when == "before" else await original(self, *arguments)
        if is_lost:
            raise WebRequestFailed("connection lost")
        return response

    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(client.KubernetesClient, "send", send)
        yield


@pytest.mark.parametrize(
    ("role", "is_cluster_wide", "kinds"),
    [
        ({}, False, ["roles", "rolebindings"]),
        ({"kubernetes_role_type": "clusterrole"}, False, ["clusterroles", "rolebindings"]),
        ({"kubernetes_role_type": "ClusterRole"}, True, ["clusterroles", "clusterrolebindings"]),
        (
            {"kubernetes_role_type": "ClusterRole", "kubernetes_role_name": "view", "generated_role_rules": ""},
            False,
            ["rolebindings"],
        ),
    ],
)
async def test_objects_are_created_with_the_lease_and_deleted_when_it_expires(
    node, cluster, namespace, role, is_cluster_wide, kinds
):
    await node.request("update", "k8s/roles/app", **role, extra_annotations={"owner": "shop"})
    response = await node.request("update", "k8s/creds/app", cluster_role_binding=is_cluster_wide)
    objects = list_objects(cluster, namespace)
    assert objects.keys() == {f"{kind}/{response.data['service_account_name']}" for kind in ("serviceaccounts", *kinds)}
    assert all(
        (entry["labels"]["test"], entry["annotations"]) == (namespace, {"owner": "shop"}) for entry in objects.values()
    )
    assert (response.secret.ttl, response.secret.renewable) == (3600, False)
    await node.request("delete", "k8s/roles/app")
    await advance(node, 3601)
    assert not list_objects(cluster, namespace)


async def test_existing_service_account_gets_a_token_and_is_not_deleted_when_the_lease_expires(
    node, cluster, namespace
):
    await node.request(
        "update", "k8s/roles/app", generated_role_rules="", service_account_name="web", token_max_ttl="2h"
    )
    assert "not found" in str(await node.expect_error("update", "k8s/creds/app"))
    cluster.create_account(namespace, "web")
    response = await node.request("update", "k8s/creds/app", ttl="3h", audiences="shop")
    claims = read_claims(response)
    assert (claims["exp"] - claims["iat"], claims["aud"], response.secret.ttl) == (7200, ["shop"], 7200)
    await advance(node, 7201)
    assert list(list_objects(cluster, namespace)) == ["serviceaccounts/web"]


async def test_the_lease_is_capped_to_the_lifetime_that_the_api_grants(node, cluster, namespace):
    response = await node.request("update", "k8s/creds/app", ttl="48h")
    assert response.secret.ttl == 86400
    assert "capped at 86400 s" in response.warnings[0]
    await advance(node, 86401)
    assert not list_objects(cluster, namespace)


@pytest.mark.parametrize("when", ["before", "after"])
async def test_creation_interrupted_at_any_call_leaves_no_kubernetes_objects(node, cluster, namespace, when):
    for number in range(1, 8):  # three dry runs, three objects and the token
        with interrupt(number, when):
            error = await node.expect_error("update", "k8s/creds/app")
        assert isinstance(error, SystemUnreachable)
        assert len(list_objects(cluster, namespace)) == min(3, max(0, number - 4 + (when == "after")))
        await advance(node, 61)
        assert not list_objects(cluster, namespace)
        await advance(node, 601)


@pytest.mark.parametrize("when", ["before", "after"])
async def test_a_revocation_that_is_interrupted_at_any_call_is_completed(node, cluster, namespace, when):
    for number in (1, 2, 3):
        await node.request("update", "k8s/creds/app")
        with interrupt(number, when):
            await advance(node, 3601)
        await advance(node, 61)
        assert not list_objects(cluster, namespace)


async def test_foreign_object_with_the_same_name_is_not_deleted(node, cluster, namespace, monkeypatch):
    await node.request("update", "k8s/roles/app", name_template="fixed")
    cluster.create_account(namespace, "fixed")
    before = list_objects(cluster, namespace)
    with interrupt(4, "before"):  # the first creation, if the dry runs missed the account
        assert "already exists" in str(await node.expect_error("update", "k8s/creds/app"))

    async def skip(*_arguments):  # as if the account had been created just after the dry run
        pass

    monkeypatch.setattr(credentials, "_require_unused_names", skip)
    assert "already exists" in str(await node.expect_error("update", "k8s/creds/app"))
    await advance(node, 61)
    assert list_objects(cluster, namespace) == before


async def test_externally_deleted_or_replaced_object_does_not_fail_revocation(node, cluster, namespace):
    response = await node.request("update", "k8s/creds/app")
    name = response.data["service_account_name"]
    cluster.call("DELETE", f"{RBAC}/namespaces/{namespace}/rolebindings/{name}")
    cluster.call("DELETE", f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}")
    cluster.create_account(namespace, name)
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert list(list_objects(cluster, namespace)) == [f"serviceaccounts/{name}"]


async def test_rejected_request_creates_no_kubernetes_objects(node, cluster, namespace):
    await node.request("update", "k8s/roles/app", allowed_kubernetes_namespaces="*")
    for fields, message in (
        ({"kubernetes_namespace": namespace, "ttl": 599}, "at least 10 minutes"),
        ({"kubernetes_namespace": namespace, "cluster_role_binding": True}, "cannot ref a Role"),
        ({"kubernetes_namespace": f"x/../{namespace}"}, "not a valid name"),
        ({}, "is required"),
    ):
        with pytest.raises(BadRequest, match=message):
            await node.request("update", "k8s/creds/app", **fields)
    await node.request("update", "k8s/roles/app", kubernetes_role_type="ClusterRole")
    assert "not found" in str(await node.expect_error("update", "k8s/creds/app", kubernetes_namespace="missing"))
    assert not list_objects(cluster, namespace)


async def test_namespace_selector_allows_credentials_only_in_matching_namespaces(node, namespace):
    selector = {"allowed_kubernetes_namespace_selector": f"matchLabels: {{team: {namespace}}}"}
    await node.request("update", "k8s/roles/app", allowed_kubernetes_namespaces=[], **selector)
    assert (await node.request("update", "k8s/creds/app", kubernetes_namespace=namespace)).data["service_account_token"]
    for other in ("engine", "missing"):
        assert "does not match" in str(await node.expect_error("update", "k8s/creds/app", kubernetes_namespace=other))


@pytest.mark.guarantee(label="G45")
async def test_display_name_is_sanitized_to_a_valid_service_account_name(node):
    await mount_scripted(node, "s")
    await node.policy("user", 'path "k8s/creds/app" { capabilities = ["update"] }')
    caller = await log_in(node, "s", alias="a", display_name="É/../A@b", token={"policies": ["user"]})
    response = await node.request("update", "k8s/creds/app", caller.client_token)
    assert response.data["service_account_name"].startswith("v-s------a-app-")


async def test_outage_is_reported_and_delays_revocation(node, cluster, namespace, config):
    await node.request("update", "k8s/creds/app")
    await node.request("update", "k8s/config", **config | {"kubernetes_host": "127.0.0.1:1"})
    error = await node.expect_error("update", "k8s/creds/app")
    assert isinstance(error, SystemUnreachable)
    assert str(error).startswith('kubernetes "k8s/" is unreachable (https://127.0.0.1:1: ')
    for _ in range(8):  # more than the attempts after which a lease is irrevocable
        await advance(node, 3601)
    assert len(list_objects(cluster, namespace)) == 3
    await node.request("update", "k8s/config", **config)
    await advance(node, 61)
    assert not list_objects(cluster, namespace)


async def test_revocation_with_wrong_settings_is_not_reported_as_complete(node, config):
    lease = {"lease_id": (await node.request("update", "k8s/creds/app")).secret.lease_id, "sync": True}
    with running_fake() as other:
        for change in ({"service_account_jwt": "wrong"}, {"kubernetes_host": other.address, "kubernetes_ca_cert": ""}):
            await node.request("update", "k8s/config", **config | change)
            assert isinstance(await node.expect_error("update", "sys/leases/revoke", **lease), SystemRejected)


async def test_node_in_a_pod_uses_the_in_cluster_configuration(node, cluster, config, tmp_path, monkeypatch):
    await node.request("delete", "k8s/config")
    await node.request("update", "k8s/config")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.delenv("KUBERNETES_SERVICE_PORT_HTTPS", raising=False)
    assert (
        str(await node.expect_error("read", "k8s/check"))
        == "Missing environment variables: KUBERNETES_SERVICE_PORT_HTTPS"
    )
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT_HTTPS", str(cluster.port))
    assert (await node.request("read", "k8s/check")).status == 204
    (tmp_path / "token").write_text(config["service_account_jwt"])
    (tmp_path / "ca.crt").write_text(cluster.ca_pem)
    assert (await node.request("update", "k8s/creds/app")).data["service_account_token"]
    await node.request("update", "k8s/config", disable_local_ca_jwt=True)
    assert "service_account_jwt is not set" in str(await node.expect_error("update", "k8s/creds/app"))


@pytest.mark.guarantee(label="G55")
async def test_the_stored_token_is_not_sent_to_another_host(node, config):
    for host in ("127.0.0.1:1", config["kubernetes_host"].replace("https:", "http:"), ""):
        await node.request("update", "k8s/config", kubernetes_host=host, kubernetes_ca_cert="")
        assert "write service_account_jwt again" in str(await node.expect_error("update", "k8s/creds/app"))
    await node.request(
        "update",
        "k8s/config",
        kubernetes_host=config["kubernetes_host"] + "/",
        kubernetes_ca_cert=config["kubernetes_ca_cert"],
    )
    assert (await node.request("update", "k8s/creds/app")).data["service_account_token"]


async def test_pod_token_is_sent_only_to_the_local_cluster(node, cluster, config, tmp_path):
    (tmp_path / "token").write_text(config["service_account_jwt"])
    (tmp_path / "ca.crt").write_text(cluster.ca_pem)
    ca = trustme.CA()
    with running_fake() as plain, running_fake(TLSServer, FakeObjectStore(), ca=ca) as other:
        for host, pem in ((plain.address, ""), (other.address, ca.cert_pem.bytes().decode())):
            await node.request(
                "update", "k8s/config", kubernetes_host=host, kubernetes_ca_cert=pem, service_account_jwt=""
            )
            assert "only to its own cluster" in str(await node.expect_error("update", "k8s/creds/app"))
    for pem in ("", cluster.ca_pem.replace("\n", "\r\n")):
        await node.request("update", "k8s/config", kubernetes_host=cluster.address, kubernetes_ca_cert=pem)
        assert (await node.request("update", "k8s/creds/app")).data["service_account_token"]


async def test_mount_in_a_child_namespace_cannot_use_the_in_cluster_host_and_token(
    node, cluster, namespace, config, tmp_path, monkeypatch
):
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT_HTTPS", str(cluster.port))
    (tmp_path / "token").write_text(config["service_account_jwt"])
    await create_namespaces(node, "a")
    await node.request("update", "a/sys/mounts/k8s", type="kubernetes")
    await node.request("update", "a/k8s/roles/app", allowed_kubernetes_namespaces=namespace, generated_role_rules=RULES)
    for field in ("kubernetes_host", "service_account_jwt"):
        await node.request("update", "a/k8s/config", **config | {field: ""})
        assert f"set {field}" in str(await node.expect_error("update", "a/k8s/creds/app"))
    await node.request("update", "a/k8s/config", **config)
    await node.request("update", "a/k8s/creds/app", ttl="1h")
    assert len(list_objects(cluster, namespace)) == 3
    await run_due_work(node, 3601)
    assert not list_objects(cluster, namespace)


@pytest.mark.parametrize(
    ("count", "headers", "attempts"),
    [(2, {"retry-after": "0"}, 0), (99, {"retry-after": "0"}, 11), (1, {"retry-after": "6"}, 1), (1, {}, 1)],
)
async def test_a_throttled_call_is_retried_within_limits(
    node, cluster, namespace, monkeypatch, count, headers, attempts
):
    throttled, send = [], client.KubernetesClient.send

    async def throttle(api, method, path, body=None):
        response = await send(api, "GET", f"/api/v1/namespaces/{namespace}")
        if len(throttled) < count and path.endswith("/token"):
            throttled.append(path)
            return dataclasses.replace(response, status=429, headers=headers)
        return await send(api, method, path, body)

    monkeypatch.setattr(client.KubernetesClient, "send", throttle)
    if attempts:
        assert "status 429" in str(await node.expect_error("update", "k8s/creds/app"))
    else:
        assert (await node.request("update", "k8s/creds/app")).data["service_account_token"]
    assert len(throttled) == (attempts or count)


async def test_kubernetes_is_not_modified_during_the_takeover_hold(node, cluster, namespace):
    lease = await node.request("update", "k8s/creds/app")
    before = list_objects(cluster, namespace)
    assert await try_everything_on_hold(node, "k8s/", [lease]) == set()
    await try_own_credential(node, "update", "k8s/creds/app")
    assert list_objects(cluster, namespace) == before != {}
    await activate(node)
    assert list_objects(cluster, namespace) == {}
