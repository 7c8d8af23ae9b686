"""The requests of one command share a connection and a token."""

from types import SimpleNamespace

import pytest

from strongroom_node.cli import context
from strongroom_node.cli.commands import health, login_oidc
from strongroom_node.cli.launcher import supervisor


@pytest.fixture(autouse=True)
def _keep_connections_alive(vault, monkeypatch):
    vault.keeps_alive = True
    monkeypatch.setattr(context, "REUSE_SECONDS", 600.0)


def add_mount(vault, engine="kv"):
    vault.add_response("GET", "sys/internal/ui/mounts/m/a", {"data": {"path": "m/", "type": engine}})
    vault.add_response("GET", "m/a", {"data": {"key": "value"}})
    vault.add_response("PUT", "m/a", status=204)


@pytest.mark.parametrize(
    ("command", "engine", "connections"),
    [("kv get m/a", "kv", 1), ("kv put m/a b=c", "kv", 2), ("kv get m/a", "database", 2)],
)
def test_only_a_request_without_effects_reuses_the_connection(vault, strongroom, command, engine, connections):
    add_mount(vault, engine)
    assert strongroom(*command.split()).code == 0
    assert (len(vault.requests), vault.connection_count) == (2, connections)


def test_run_reads_a_dynamic_secret_on_a_new_connection(vault, strongroom, monkeypatch):
    monkeypatch.setattr(supervisor, "supervise", lambda launch, *_: launch.reader.read(launch.sources[0]))
    add_mount(vault, "database")
    strongroom("run", "-path=m/a", "/bin/true")
    assert (vault.paths()[1:], vault.connection_count) == (["GET m/a"], 2)


def test_oidc_callback_is_not_repeated_if_its_response_is_lost(vault, strongroom, monkeypatch):
    def return_from_provider(*_):
        vault.disconnects = 1
        return {"method": "GET", "state": "s", "code": "c"}

    monkeypatch.setattr(login_oidc.CallbackListener, "wait", return_from_provider)
    vault.add_response("PUT", "auth/oidc/oidc/auth_url", {"data": {"auth_url": "https://id.example/?state=s"}})
    assert strongroom("login", "-method=oidc", "port=0", "skip_browser=true").code == 2
    assert [request.method for request in vault.requests] == ["PUT", "GET"]


def test_invalidation_does_not_resume_the_reuse_of_connections():
    cache = context.ClientCache()
    cache.stop_reusing_connections()
    cache.invalidate()
    assert cache.pool.reuse_seconds == 0


def test_token_helper_is_called_once_for_each_command(vault, strongroom, monkeypatch):
    helper = SimpleNamespace(get=iter("abcd").__next__)
    monkeypatch.setattr(context, "load_token_helper", lambda *_: helper)
    add_mount(vault)
    for _ in range(2):
        strongroom("kv", "get", "m/a", VAULT_TOKEN="")
    assert [request.headers["X-Vault-Token"] for request in vault.requests] == list("aabb")


def test_each_poll_of_the_health_has_a_new_connection_and_the_latest_token(vault, strongroom, monkeypatch, tmp_path):
    def log_in_again(_seconds):
        (tmp_path / ".vault-token").write_text("b")
        if len(vault.requests) == 4:
            raise KeyboardInterrupt

    (tmp_path / ".vault-token").write_text("a")
    monkeypatch.setattr(health, "time", SimpleNamespace(sleep=log_in_again))
    strongroom("operator", "health", "-watch", VAULT_TOKEN="")
    assert [request.headers["X-Vault-Token"] for request in vault.requests] == list("aabb")
    assert vault.connection_count == 2


@pytest.mark.integration
def test_edit_is_saved_with_the_token_of_a_login_during_the_edit(vault, strongroom, tmp_path):
    add_mount(vault)
    editor = tmp_path / "editor"
    editor.write_text("""#!/bin/sh\necho '{"key": "new"}' > "$1"; echo new > "$HOME/.vault-token"\n""")
    editor.chmod(0o700)
    (tmp_path / ".vault-token").write_text("old")
    assert strongroom("kv", "edit", "m/a", VAULT_TOKEN="", EDITOR=str(editor)).code == 0
    assert (vault.requests[-1].method, vault.requests[-1].headers["X-Vault-Token"]) == ("PUT", "new")


@pytest.mark.parametrize("command", ["operator drill step-down", "operator roll -- true {node}"])
def test_command_that_causes_a_failover_reuses_no_connection(vault, strongroom, command):
    strongroom(*command.split())
    assert {request.headers["Connection"] for request in vault.requests} == {"close"}


@pytest.mark.parametrize(
    ("command", "method", "path"),
    [
        ("lease revoke -sync db/1", "PUT", "sys/leases/revoke/db/1"),
        ("lease revoke -sync -prefix db", "PUT", "sys/leases/revoke-prefix/db"),
        ("lease revoke -force -prefix db", "PUT", "sys/leases/revoke-force/db"),
        ("token revoke -mode=path db", "PUT", "sys/leases/revoke-prefix/db"),
        ("policy delete app", "DELETE", "sys/policies/acl/app"),
        ("secrets disable db", "DELETE", "sys/mounts/db"),
        ("write db/a b=c", "PUT", "db/a"),
        ("delete db/a", "DELETE", "db/a"),
        ("operator raft remove-peer n1", "PUT", "sys/storage/raft/remove-peer"),
    ],
)
def test_warning_of_a_204_is_printed_once(vault, strongroom, command, method, path):
    vault.add_response(method, path, status=204, x_strongroom_warning="sessions remain")  # as HAProxy spells it
    outcome = strongroom(*command.split())
    assert (outcome.code, outcome.err.count("sessions remain")) == (0, 1), outcome
    assert "Peer removed" not in outcome.out
