"""Each method that a Go plugin can call gets the response of Vault's community edition."""

import pytest
from support.harness.clusters.plugin_server import running_plugin_server
from support.servers.go_plugins import build_plugin

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(1200)]

NO_ROTATION_MANAGER = "rotation manager capabilities not supported in Vault community edition"
NO_WORKLOAD_IDENTITY = "plugin workload identity not supported in Vault community edition"


@pytest.fixture(scope="module", params=["strongroom", pytest.param("vault", marks=pytest.mark.sweep)])
def server(request, tmp_path_factory):
    with running_plugin_server(request.param, tmp_path_factory.mktemp(request.param)) as server:
        server.write("sys/policies/password/only-a", policy='length = 8\nrule "charset" { charset = "a" }')
        server.register("secret", "callbacks", build_plugin("callbacks"))
        server.write("sys/mounts/callbacks", type="callbacks")
        yield server


def test_plugin_with_automated_rotation_is_configured_unless_it_has_a_schedule(server):
    assert server.request("POST", "callbacks/config").status == 204
    response = server.request("POST", "callbacks/config", rotation_period="1h")
    assert response.status == 400
    assert NO_ROTATION_MANAGER in response.errors


def test_every_method_succeeds_unless_it_is_unknown_or_needs_vault_enterprise(server):
    results = server.read("callbacks/results")
    assert len(results) >= 25
    assert results.pop("/pb.SystemView/Unknown")[0] == "Unimplemented"
    failures = {name.rpartition("/")[2]: result for name, result in results.items() if result != ["OK", ""]}
    assert failures == {
        "GenerateIdentityToken": ["Internal", f"failed to generate plugin identity token: {NO_WORKLOAD_IDENTITY}"],
        "GetRotationInformation": ["Internal", NO_ROTATION_MANAGER],
        "RegisterRotationJob": ["Internal", f"error registering rotation job: {NO_ROTATION_MANAGER}"],
        "RegisterRotationJobWithResponse": ["Internal", f"error registering rotation job: {NO_ROTATION_MANAGER}"],
    }
