"""An agent that has locked itself out logs in as soon as it gets a valid secret ID."""

import pytest
from support.harness.clients.agents import Application, agent_process
from support.harness.clusters.kv_cluster import running_tls_cluster
from support.servers.conda import find_program
from support.servers.server import BINARY

pytestmark = [pytest.mark.interop, pytest.mark.slow]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_tls_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.mark.parametrize("program", ["strongroom", "vault"])
@pytest.mark.parametrize("is_standby", [False, True], ids=["active", "standby"])
def test_locked_out_agent_logs_in_with_a_replaced_secret_id(cluster, tmp_path, program, is_standby):
    app = Application(cluster.leader().tls_address, cluster.token, tmp_path, kv="kv", ca_cert=str(cluster.ca_file))
    app.put("a", "value")
    app.write(f"{app.role_path}/secret-id/destroy", secret_id=app.read("secret-id"))
    node = cluster.standbys()[0] if is_standby else cluster.leader()
    auto_auth = app.auto_auth(method='min_backoff = "1s"\n max_backoff = "1s"')
    config = app.configure(auto_auth, app.template("out", app.value_of("a")), address=node.tls_address)
    with agent_process(config, binary=BINARY if program == "strongroom" else find_program("vault", "vault")) as agent:
        agent.wait_for(lambda: "permission denied" in agent.log)
        (tmp_path / "secret-id").write_text(app.write(f"{app.role_path}/secret-id")["secret_id"])
        agent.wait_for(lambda: app.read("out") == "value")
    assert app.read("role-id") in str(app.root.call("GET", "sys/locked-users").data())
