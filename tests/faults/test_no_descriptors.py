"""Without a free file descriptor, a process cannot import anything. It must still reload, fail and log."""

import resource
import signal
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest
from support.harness.clients.agents import Application, agent_process
from support.harness.polling import wait_for
from support.servers.server import free_port, running_dev

# A fork of the preloaded parent would have more modules than a real process.
pytestmark = [pytest.mark.integration, pytest.mark.real_exec]

BURST_ROUNDS = 10
RELOAD_FAILED = "the previous configuration stays in effect"


@contextmanager
def exhaust_descriptors(pid):
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    yield
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)


def send(connection, method, path, token="", body=None):
    connection.request(method, f"/v1/{path}", body, {"X-Vault-Token": token})
    with connection.getresponse() as response:
        response.read()
        return response.status


@pytest.fixture
def app(dev_server, tmp_path):
    app = Application(dev_server.address, dev_server.token, tmp_path)
    app.put("a", "first")
    return app


def test_server_survives_a_reload_and_errors_without_free_descriptors(tmp_path):
    (config := tmp_path / "server.hcl").write_text('log_level = "debug"')
    with (
        running_dev(configuration=config) as server,
        closing(HTTPConnection(urlsplit(server.address).netloc)) as connection,
    ):
        assert send(connection, "PUT", "secret/data/a", server.token, '{"data": {"key": "value"}}') == 200
        with exhaust_descriptors(server.process.pid):
            server.process.send_signal(signal.SIGHUP)
            wait_for(lambda: "was not reloaded" in server.log or server.process.poll() is not None, lambda: server.log)
            for _ in range(BURST_ROUNDS):
                assert send(connection, "GET", "secret/data/a", "wrong") == 403
                assert send(connection, "GET", "missing/a", server.token) == 404
                assert send(connection, "PUT", "secret/data/a", server.token, "{") == 400
                assert send(connection, "PUT", "sys/mounts/totp", server.token, '{"type": "totp"}') >= 400
            assert send(connection, "GET", "secret/data/a", server.token) == 200
        assert send(connection, "PUT", "sys/mounts/totp", server.token, '{"type": "totp"}') == 204


def test_agent_survives_a_reload_and_errors_without_free_descriptors(app):
    keys = [f"key{number}" for number in range(BURST_ROUNDS)]
    for key in keys:
        app.put(key, "first")
    with agent_process(app.configure(*(app.template(key, app.value_of(key)) for key in keys))) as agent:
        agent.wait_for(lambda: all(app.read(key) == "first" for key in keys))
        with exhaust_descriptors(agent.process.pid):
            agent.process.send_signal(signal.SIGHUP)
            agent.wait_for(lambda: RELOAD_FAILED in agent.log)
            for key in keys:
                app.put(key, "second")
            agent.wait_for(lambda: agent.log.count("Too many open files") > len(keys))
        agent.wait_for(lambda: all(app.read(key) == "second" for key in keys))


def test_proxy_survives_a_reload_and_errors_without_free_descriptors(app):
    address, path = f"127.0.0.1:{free_port()}", f"secret/data/{app.name}/a"
    listener = f'listener "tcp" {{\n address = "{address}"\n tls_disable = true\n}}'
    config = app.configure(
        listener, "cache {}", 'disable_keep_alives = ["proxying"]', vault="retry { num_retries = -1 }"
    )
    with agent_process(config, command="proxy") as proxy, closing(HTTPConnection(address)) as connection:
        proxy.wait_for(lambda: app.read("token"))
        assert send(connection, "GET", path, app.root_token) == 200
        with exhaust_descriptors(proxy.process.pid):
            proxy.process.send_signal(signal.SIGHUP)
            proxy.wait_for(lambda: RELOAD_FAILED in proxy.log)
            for _ in range(BURST_ROUNDS):
                assert send(connection, "GET", path, app.root_token) == 500
        assert send(connection, "GET", path, app.root_token) == 200
    assert "internal error" not in proxy.log
