"""Service registration, against fakes that follow the documentation of Consul and Kubernetes."""

import asyncio
import json
import re
from socketserver import ThreadingUnixStreamServer

import pytest
from structlog.testing import capture_logs
from support.fakes.consul import FakeConsul
from support.fakes.vault import FakeResponse, FakeVault, running_fake

from strongroom_node.registration import kubernetes, publisher
from strongroom_node.registration.agent import create_consul_agent
from strongroom_node.registration.publisher import StatePublisher
from strongroom_node.registration.registry import PublishFailed, ServiceEndpoint, ServiceState, create_registration
from strongroom_node.sdk.web import RESPONSE_BYTES_MAX
from strongroom_node.server import registrations

ENDPOINT = ServiceEndpoint("one.example.com", 8200, "1.2.3+x y")
ACTIVE = ServiceState(is_active=True, is_sealed=False, is_initialized=True)
STANDBY = ServiceState(is_active=False, is_sealed=False, is_initialized=True)
ID = "vault:one.example.com:8200"
CHECK = f"{ID}:vault-sealed-check"


@pytest.fixture
def consul():
    clock = [0.0]
    fake = FakeConsul(now=lambda: clock[0], token="c-token")
    with running_fake(vault=fake):
        fake.clock = clock
        yield fake


def create_consul_registration(fake, **settings):
    return create_registration("consul", {"address": fake.address, "token": "c-token", **settings}, ENDPOINT, {})


async def test_consul_tags_and_check_reflect_the_active_and_sealed_state(consul):
    registration = create_consul_registration(consul, service_tags=("a", "b"), service_meta={"zone": "x"})
    await registration.publish(ServiceState())
    assert consul.services[ID]["Tags"] == ["a", "b", "standby"]
    assert consul.status(CHECK) == "critical"
    await registration.publish(ACTIVE)
    service = consul.services[ID]
    assert service["Tags"] == ["a", "b", "active", "initialized"]
    assert (service["Name"], service["Address"], service["Port"]) == ("vault", "one.example.com", 8200)
    assert service["Meta"] == {"zone": "x", "version": ENDPOINT.version}
    assert consul.status(CHECK) == "passing"
    await registration.deregister()
    assert consul.services == consul.checks == {}


async def test_ttl_check_is_renewed_with_one_request_and_turns_critical_without_renewal(consul):
    registration = create_consul_registration(consul, check_timeout=6.0)
    await registration.publish(ACTIVE)
    request_count = len(consul.requests)
    for _ in range(5):
        consul.clock[0] += registration.renew_interval_seconds
        await registration.publish(ACTIVE)
        assert consul.status(CHECK) == "passing"
    assert len(consul.requests) == request_count + 5
    consul.clock[0] += 6.1
    assert consul.status(CHECK) == "critical"


async def test_service_is_registered_again_after_the_agent_loses_it(consul):
    registration = create_consul_registration(consul)
    await registration.publish(ACTIVE)
    consul.services.clear()
    consul.checks.clear()
    with pytest.raises(PublishFailed, match="status 500"):
        await registration.publish(ACTIVE)
    await registration.publish(ACTIVE)
    assert ID in consul.services


async def test_consul_environment_overrides_the_stanza_and_the_token_is_hidden(consul):
    environ = {"CONSUL_HTTP_ADDR": consul.address, "CONSUL_HTTP_TOKEN": "wrong-token"}
    registration = create_registration("consul", {"address": "nowhere:1", "token": "c-token"}, ENDPOINT, environ)
    with pytest.raises(PublishFailed, match="Permission denied") as raised:
        await registration.publish(ACTIVE)
    assert "token" not in str(raised.value)
    assert "wrong-token" not in repr(create_consul_agent({}, environ))


async def test_consul_is_reached_over_a_unix_socket_with_a_rotating_token_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the path of a socket has at most 107 bytes
    fake, token_file = FakeConsul(token="first"), tmp_path / "token"
    environ = {"CONSUL_HTTP_TOKEN_FILE": str(token_file)}
    registration = create_registration("consul", {"address": "unix://consul.sock"}, ENDPOINT, environ)
    with running_fake(ThreadingUnixStreamServer, fake, server_address="consul.sock"):
        with pytest.raises(PublishFailed, match="cannot read CONSUL_HTTP_TOKEN_FILE"):
            await registration.publish(ACTIVE)
        for token, state, tag in (("first", ACTIVE, "active"), ("second", STANDBY, "standby")):
            fake.token = token
            token_file.write_text(f"{token}\n")
            await registration.publish(state)
            assert tag in fake.services[ID]["Tags"]
    with pytest.raises(PublishFailed, match=r"consul\.sock is unreachable: cannot connect"):
        await registration.publish(ACTIVE)


async def test_empty_service_address_is_registered_as_empty(consul):
    await create_consul_registration(consul, service_address="").publish(ACTIVE)
    assert consul.services[ID]["Address"] == ""


@pytest.mark.parametrize(("api_addr", "port"), [("https://name", 443), ("http://name", 80), ("https://name:82", 82)])
def test_the_registered_port_is_the_one_that_clients_connect_to(api_addr, port):
    assert registrations._parse_endpoint(api_addr).port == port


class Pods(FakeVault):
    """Applies merge patches to one pod's labels."""

    def __init__(self):
        super().__init__()
        self.labels, self.allowed = {"app": "vault"}, True

    def respond(self, request):
        if request.headers["Authorization"] != "Bearer pod-token" or not self.allowed:
            return FakeResponse(403, b"{}")
        if request.method != "PATCH" or request.path != "/api/v1/namespaces/prod/pods/vault-0":
            return FakeResponse(404, b"{}")
        if request.headers["Content-Type"] != "application/merge-patch+json":
            return FakeResponse(415, b"{}")
        for name, value in request.json["metadata"]["labels"].items():
            assert re.fullmatch(r"[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?", value)
            self.labels[name] = value
        return FakeResponse(200, json.dumps({"metadata": {"labels": self.labels}}).encode())


@pytest.fixture
def pods():
    fake = Pods()
    with running_fake(vault=fake):
        yield fake


async def test_kubernetes_selects_the_active_pod_by_labels(pods, tmp_path):
    (tmp_path / "token").write_text("pod-token\n")
    (tmp_path / "ca.crt").write_text("")
    registration = kubernetes.KubernetesRegistration(
        pods.address, "/api/v1/namespaces/prod/pods/vault-0", "1.2.3+x y", tmp_path
    )
    await registration.publish(ACTIVE)
    assert pods.labels == {
        "app": "vault", "vault-active": "true", "vault-sealed": "false", "vault-initialized": "true",
        "vault-perf-standby": "false", "vault-version": "1.2.3-x-y",
    }  # fmt: skip
    await registration.deregister()
    assert (pods.labels["vault-active"], pods.labels["vault-sealed"]) == ("false", "true")
    pods.allowed = False
    with pytest.raises(PublishFailed, match="not allowed to patch this pod"):
        await registration.publish(ACTIVE)


@pytest.mark.parametrize(
    ("environ", "reason"),
    [
        ({"KUBERNETES_SERVICE_HOST": "10.0.0.1"}, "VAULT_K8S_NAMESPACE"),
        (
            {"VAULT_K8S_NAMESPACE": "a", "VAULT_K8S_POD_NAME": "../b", "KUBERNETES_SERVICE_HOST": "h"},
            "VAULT_K8S_POD_NAME",
        ),
        ({"VAULT_K8S_NAMESPACE": "a", "VAULT_K8S_POD_NAME": "b"}, "not running in a pod"),
    ],
)
def test_incomplete_kubernetes_environment_is_rejected(environ, reason):
    with pytest.raises(ValueError, match=reason):
        create_registration("kubernetes", {}, ENDPOINT, environ)


class RecordingRegistration:
    """A registration that records what is published, and can be set to fail."""

    renew_interval_seconds = 60.0

    def __init__(self):
        self.published, self.fails = asyncio.Queue(), False
        self.is_withdrawn = False

    async def publish(self, state):
        self.published.put_nowait((state, self.fails))
        if self.fails:
            raise PublishFailed("away")

    async def deregister(self):
        self.is_withdrawn = True


async def test_each_change_is_published_once_and_failures_are_retried(monkeypatch):
    monkeypatch.setattr(publisher, "POLL_INTERVAL_SECONDS", 0.001)
    monkeypatch.setattr(publisher, "RETRY_DELAY_SECONDS", 0.002)
    registration, states = RecordingRegistration(), [ServiceState()]
    task = asyncio.create_task(StatePublisher("consul", registration, lambda: states[0]).run())
    assert await registration.published.get() == (ServiceState(), False)
    with capture_logs() as logs:
        registration.fails, states[0] = True, ACTIVE
        for _ in range(3):
            assert await registration.published.get() == (ACTIVE, True)
        registration.fails = False
        while (await registration.published.get())[1]:
            pass
        states[0] = STANDBY
        assert await registration.published.get() == (STANDBY, False)
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    assert registration.published.empty()
    assert registration.is_withdrawn
    assert [line["event"] for line in logs] == ["service registration failed", "service registration recovered"]


async def test_kubernetes_patch_succeeds_although_the_returned_pod_is_large(tmp_path):
    (tmp_path / "token").write_text("pod-token")
    (tmp_path / "ca.crt").write_text("")
    fake = FakeVault(faults=[FakeResponse(200, bytes(RESPONSE_BYTES_MAX + 1))])
    with running_fake(vault=fake):
        await kubernetes.KubernetesRegistration(fake.address, "/pod", "1.2.3", tmp_path).publish(ACTIVE)
    assert [request.method for request in fake.requests] == ["PATCH"]
