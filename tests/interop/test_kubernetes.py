"""The kubernetes auth method and service registration against a real API server.

Tests that take `either_mount` also run against Vault, which proves their expectations.
"""

import secrets
import signal

import pytest
from support.harness.clients.agents import Application
from support.servers.conda import find_program
from support.servers.injector import ANNOTATION_SETS, create_host_pod
from support.servers.real_services import request_json, running_kubernetes
from support.servers.server import BINARY, ROOT_TOKEN, running_dev

from strongroom_node.registration import kubernetes
from strongroom_node.registration.registry import PublishFailed, ServiceEndpoint, ServiceState

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def cluster():
    with running_kubernetes() as running:
        yield running


@pytest.fixture(scope="module")
def strongroom():
    with running_dev() as server:
        yield server


@pytest.fixture(scope="module")
def vault():
    with running_dev({"CHECKPOINT_DISABLE": "1"}, find_program("vault", "vault")) as server:
        yield server


@pytest.fixture
def namespace(cluster):
    name = f"test-{secrets.token_hex(4)}"
    cluster.create("/api/v1/namespaces", name, {"labels": {"secrets": "yes"}})
    return name


class Mount:
    """An auth mount with the role `web`. Its reviewer may only review tokens, like the Helm chart's account."""

    def __init__(self, server, cluster, namespace):
        self.server, self.path = server, f"auth/{namespace}"
        self.config = {
            "kubernetes_host": cluster.address,
            "kubernetes_ca_cert": cluster.ca_pem,
            "disable_local_ca_jwt": True,
            "token_reviewer_jwt": cluster.create_account(namespace, "reviewer"),
        }
        cluster.grant(namespace, "reviewer", "create", "tokenreviews", "authentication.k8s.io")
        assert self.call("POST", f"sys/{self.path}", {"type": "kubernetes"})[0] == 204
        self.write("config", **self.config)
        self.write("role/web", bound_service_account_names="web", bound_service_account_namespaces=namespace)

    def call(self, method, path, body=None, token=ROOT_TOKEN):
        return request_json(method, f"{self.server.address}/v1/{path}", body, {"X-Vault-Token": token})

    def write(self, path, **body):
        status, response = self.call("POST", f"{self.path}/{path}", body)
        assert status in {200, 204}, response

    def log_in(self, jwt, role="web"):
        return self.call("POST", f"{self.path}/login", {"role": role, "jwt": jwt}, token="")

    def renew(self, login):
        return self.call("POST", "auth/token/renew-self", {}, login["auth"]["client_token"])[0]


@pytest.fixture(params=["strongroom", "vault"])
def either_mount(request, cluster, namespace):
    return Mount(request.getfixturevalue(request.param), cluster, namespace)


@pytest.fixture
def mount(strongroom, cluster, namespace):
    return Mount(strongroom, cluster, namespace)


def test_only_a_bound_service_account_with_a_validly_signed_jwt_logs_in(either_mount, cluster, namespace):
    jwt = cluster.create_account(namespace, "web")
    status, login = either_mount.log_in(jwt)
    uid = cluster.call("GET", f"/api/v1/namespaces/{namespace}/serviceaccounts/web")[1]["metadata"]["uid"]
    assert (status, login["auth"]["metadata"]["service_account_uid"]) == (200, uid)
    other = cluster.create_account(namespace, "job")
    assert either_mount.log_in(other)[0] == 403
    assert either_mount.log_in(f"{jwt.rpartition('.')[0]}.{other.rpartition('.')[2]}")[0] == 403


async def test_an_injected_agent_and_the_csi_provider_log_in(either_mount, cluster, namespace, tmp_path_factory):
    app = Application(either_mount.server.address, ROOT_TOKEN, tmp_path_factory.mktemp("app"))
    app.put("db", "password")
    app.write(f"sys/auth/{app.name}-k8s", type="kubernetes")
    app.write(f"auth/{app.name}-k8s/config", **either_mount.config)
    bounds = {"bound_service_account_names": "web", "bound_service_account_namespaces": namespace}
    app.write(f"auth/{app.name}-k8s/role/web", token_policies=app.name, **bounds)
    pod = create_host_pod(app, cluster.create_account(namespace, "web"), tmp_path_factory.mktemp("p"), BINARY)
    assert pod.run_init_container(ANNOTATION_SETS["default"])["db"][0].startswith(b"data: map[value:password]\n")
    await pod.check_csi_agent()


def test_login_requires_the_audience_of_the_role(either_mount, cluster, namespace):
    either_mount.write("role/web", audience="vault")
    assert either_mount.log_in(cluster.create_account(namespace, "web"))[0] == 403
    path = f"/api/v1/namespaces/{namespace}/serviceaccounts/web/token"
    assert either_mount.log_in(cluster.create(path, "web", spec={"audiences": ["vault"]})["status"]["token"])[0] == 200


def test_client_jwt_is_used_for_the_token_review_without_a_reviewer_jwt(either_mount, cluster, namespace):
    either_mount.write("config", **either_mount.config | {"token_reviewer_jwt": ""})
    jwt = cluster.create_account(namespace, "web")
    assert either_mount.log_in(jwt)[0] == 403
    cluster.grant(namespace, "web", "create", "tokenreviews", "authentication.k8s.io")
    assert either_mount.log_in(jwt)[0] == 200


def test_annotations_become_alias_metadata(either_mount, cluster, namespace):
    cluster.grant(namespace, "reviewer", "get", "serviceaccounts")
    either_mount.write("config", **either_mount.config, use_annotations_as_alias_metadata=True)
    annotations = {"vault.hashicorp.com/alias-metadata-team": "shop", "other": "x"}
    auth = either_mount.log_in(cluster.create_account(namespace, "web", annotations=annotations))[1]["auth"]
    (alias,) = either_mount.call("GET", f"identity/entity/id/{auth['entity_id']}")[1]["data"]["aliases"]
    assert {key: value for key, value in alias["metadata"].items() if key not in auth["metadata"]} == {"team": "shop"}
    either_mount.write("role/web", bound_service_account_names="job")
    reserved = {"vault.hashicorp.com/alias-metadata-service_account_name": "admin"}
    assert either_mount.log_in(cluster.create_account(namespace, "job", annotations=reserved))[0] == 400


def test_a_token_is_renewed_while_the_api_server_hangs(either_mount, cluster, namespace):
    login = either_mount.log_in(cluster.create_account(namespace, "web"))[1]
    cluster.process.send_signal(signal.SIGSTOP)
    try:
        assert either_mount.renew(login) == 200
    finally:
        cluster.process.send_signal(signal.SIGCONT)


def test_token_of_a_deleted_service_account_cannot_be_renewed(mount, cluster, namespace):
    cluster.grant(namespace, "reviewer", "get", "serviceaccounts")
    login = mount.log_in(cluster.create_account(namespace, "web"))[1]
    assert mount.renew(login) == 200
    assert cluster.call("DELETE", f"/api/v1/namespaces/{namespace}/serviceaccounts/web")[0] == 200
    assert mount.renew(login) == 403


def test_namespace_selector_error_names_the_missing_permission(mount, cluster, namespace):
    for role, label in (("selected", "yes"), ("other", "no")):
        selector = f'{{"matchLabels": {{"secrets": "{label}"}}}}'
        mount.write(
            f"role/{role}", bound_service_account_names="web", bound_service_account_namespace_selector=selector
        )
    jwt = cluster.create_account(namespace, "web")
    status, response = mount.log_in(jwt, "selected")
    assert (status, response["errors"]) == (
        502,
        ["the Kubernetes API denied `get` on namespaces to token_reviewer_jwt"],
    )
    cluster.grant(namespace, "reviewer", "get", "namespaces")
    assert (mount.log_in(jwt, "selected")[0], mount.log_in(jwt, "other")[0]) == (200, 403)


@pytest.mark.parametrize("labels", [{}, {"app": "vault"}])
async def test_service_registration_sets_the_labels_of_its_pod(cluster, namespace, tmp_path, labels):
    (tmp_path / "token").write_text(cluster.create_account(namespace, "vault"))
    (tmp_path / "ca.crt").write_text(cluster.ca_pem)
    pods = f"/api/v1/namespaces/{namespace}/pods"
    spec = {"serviceAccountName": "vault", "containers": [{"name": "vault", "image": "strongroom"}]}
    cluster.create(pods, "vault-0", {"labels": labels}, spec=spec)
    environ = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(cluster.port)}
    settings = {"namespace": namespace, "pod_name": "vault-0"}
    registration = kubernetes.create_registration(
        settings, ServiceEndpoint("vault-0", 8200, "1.21.0+strongroom.1"), environ, tmp_path
    )
    active = ServiceState(is_active=True, is_sealed=False, is_initialized=True)
    with pytest.raises(PublishFailed, match="not allowed to patch this pod"):
        await registration.publish(active)
    cluster.grant(namespace, "vault", "patch", "pods")
    await registration.publish(active)
    (pod,) = cluster.call("GET", f"{pods}?labelSelector=vault-active%3Dtrue")[1]["items"]
    assert pod["metadata"]["labels"] == labels | {
        "vault-active": "true",
        "vault-sealed": "false",
        "vault-initialized": "true",
        "vault-perf-standby": "false",
        "vault-version": "1.21.0-strongroom.1",
    }
    await registration.deregister()
    assert not cluster.call("GET", f"{pods}?labelSelector=vault-active%3Dtrue")[1]["items"]
