"""`run -broker` as a process. The broker's own tests are in `tests/node/broker`."""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from support.broker.issuer import SOURCE, mount_issuer
from support.harness.clients.agents import Application, agent_process
from support.harness.clients.in_process_cli import run_command
from support.harness.clients.threaded_node import running_threaded_node
from support.harness.polling import wait_for
from support.servers.server import BINARY, free_port

KEY = "MARKED-key"
SERVICE = 'broker { service "a" { host = "a.test" secret = "secret/a" field = "key" env = ["API_KEY"] } }'
PRINT_ENVIRONMENT = "import json, os, sys; print(json.dumps(dict(os.environ)), flush=True); sys.exit(int(input()))"


@pytest.fixture(scope="module")
def node():
    with running_threaded_node() as node:
        node.write("secret/data/a", data={"key": KEY})
        node.write("secret/data/settings", data={"API_KEY": "from a path", "COLOR": "blue"})
        node.token = node.request("update", "auth/token/create")["auth"]["client_token"]
        yield node


@pytest.fixture
def start(node, tmp_path):
    (tmp_path / "broker.hcl").write_text(SERVICE)
    (tmp_path / "tmp").mkdir()

    def start(*words, **variables):
        environment = {"PATH": os.defpath, "HOME": str(tmp_path), "TMPDIR": str(tmp_path / "tmp"), **variables}
        environment |= {"VAULT_ADDR": node.address, "VAULT_TOKEN": node.token}
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        return subprocess.Popen([BINARY, "run", *words], env=environment, cwd=tmp_path, text=True, **streams)

    return start


@pytest.mark.integration
@pytest.mark.parametrize("status", [7, -signal.SIGTERM])
@pytest.mark.guarantee(label="G67")
def test_program_has_no_key_or_token_and_run_cleans_up_after_it(node, start, tmp_path, status):
    (tmp_path / ".strongroom.hcl").write_text('paths = ["secret/a"]')
    with start("-broker=broker.hcl", "--", sys.executable, "-c", PRINT_ENVIRONMENT, API_KEY=KEY) as process:
        text = process.stdout.readline()
        variables = json.loads(text)
        text += "".join(path.read_text() for path in tmp_path.rglob("*") if path.is_file())
        address = ("127.0.0.1", urlsplit(variables["HTTPS_PROXY"]).port)
        socket.create_connection(address).close()
        assert Path(variables["SSL_CERT_FILE"]).is_relative_to(tmp_path / "tmp")
        if status < 0:
            process.send_signal(-status)
            process.wait()
        assert process.communicate(f"{status}\n") == ("", "")
    assert process.returncode == status
    assert not any(secret in text for secret in (KEY, node.token, "PRIVATE KEY"))
    assert not list((tmp_path / "tmp").iterdir())
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address)


@pytest.mark.integration
def test_placeholder_replaces_the_variable_of_a_path(start):
    with start("-broker=broker.hcl", "-path=secret/settings", "--", "sh", "-c", "echo $API_KEY $COLOR") as process:
        assert process.communicate() == ("strongroom-broker-placeholder blue\n", "")


@pytest.mark.integration
def test_missing_secret_starts_nothing(start, tmp_path):
    (tmp_path / "broker.hcl").write_text(SERVICE.replace("secret/a", "secret/b"))
    with start("-broker=broker.hcl", "--", "echo", "started") as process:
        error = 'Cannot start the broker: the secret of the service "a" does not exist: secret/b\n'
        assert process.communicate() == ("", error)
    assert process.returncode == 2


@pytest.mark.integration
def test_signal_during_the_first_read_ends_its_lease(node, start, tmp_path):
    async def allow_response() -> None:
        issuer.may_respond.set()

    issuer = node.run(mount_issuer(node.node))
    issuer.may_respond.clear()
    (tmp_path / "broker.hcl").write_text(SERVICE.replace("secret/a", SOURCE))
    with start("-broker=broker.hcl", "--", "cat") as process:
        wait_for(lambda: issuer.read_count)
        process.terminate()
        with suppress(subprocess.TimeoutExpired):
            process.wait(0.2)  # it must still be waiting for the response
        assert process.poll() is None
        node.run(allow_response())
        assert process.wait() == -signal.SIGTERM
    wait_for(lambda: not node.run(issuer.list_lease_ttls()))


@pytest.mark.parametrize("flag", ["-aws=a/b", "-broker=a"])
async def test_project_file_is_ignored_without_env(node, tmp_path, monkeypatch, flag):
    (tmp_path / ".strongroom.hcl").write_text("invalid")
    monkeypatch.chdir(tmp_path)
    result = await run_command(f"run {flag} -- missing-program", {"VAULT_ADDR": node.address})
    assert result.code == 127


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("-broker= -path=a", "-broker is empty"),
        ("-broker=a -pass-token", "the program could read the keys"),
        ("-aws= -path=a", "-aws is empty"),
        ("-aws=a/b -pass-token", "the program could read the keys"),
        *((f"-aws={path}", "for flag -aws") for path in ("a/../b", "a/b/", "AWS_=a/b")),
    ],
)
async def test_invalid_source_and_a_token_for_the_program_are_rejected(node, flags, message):
    result = await run_command(f"run {flags} -- missing-program", {"VAULT_ADDR": node.address})
    assert result.code == 1
    assert message in result.err


@pytest.mark.integration
@pytest.mark.real_exec
@pytest.mark.parametrize(
    ("flag", "is_imported"), [("-watch=false", False), ("-watch", False), ("-broker=broker.hcl", True)]
)
def test_run_imports_the_broker_only_for_its_flag(start, flag, is_imported):
    with start(flag, "-path=secret/settings", "--", "true", PYTHONPROFILEIMPORTTIME="1") as process:
        imports = process.communicate()[1]
    assert "strongroom_node.cli.launcher" in imports
    assert ("broker" in imports) == is_imported
    assert "structlog" not in imports  # Windows lacks it


@pytest.mark.integration
@pytest.mark.real_exec
@pytest.mark.parametrize("command", ["agent", "proxy"])
def test_agent_and_proxy_without_a_broker_import_nothing_of_it(node, tmp_path, command):
    listener = f'listener "tcp" {{ address = "127.0.0.1:{free_port()}" tls_disable = true }}'
    config = Application(node.address, "root", tmp_path).configure(listener)
    with agent_process(config, "-exit-after-auth", command=command, PYTHONPROFILEIMPORTTIME="1") as agent:
        assert agent.wait() == 0
    imports = [line for line in agent.log.splitlines() if line.startswith("import time:")]
    assert any("strongroom_node.agent.proxy" in line for line in imports)
    assert not any("broker" in line for line in imports)
