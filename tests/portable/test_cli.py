"""The installed CLI on Linux, macOS and Windows. Our server needs Linux, so these tests use OpenBao's dev server.

They import only pytest and the standard library. The release workflow runs them with `standalone.ini`.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import sysconfig
import time

import pytest

pytestmark = pytest.mark.integration

TIMEOUT_SECONDS = 120
TEXT = 'pässword "€"\nsecond line'


def find_program(name):
    path = shutil.which(name, path=sysconfig.get_path("scripts"))
    assert path, f"{name} is not installed for {sys.executable}"
    return path


class CLI:
    """Runs commands in a home directory of their own."""

    def __init__(self, home, **variables):
        self.home = home
        ignored = ("VAULT_", "BAO_", "HOME", "XDG_", "HTTP_PROXY", "HTTPS_PROXY")
        self.environment = {name: value for name, value in os.environ.items() if not name.upper().startswith(ignored)}
        self.environment |= {"USERPROFILE" if sys.platform == "win32" else "HOME": str(home), **variables}

    def try_run(self, *arguments, stdin=""):
        command = [find_program("strongroom"), *arguments]
        options = {"cwd": self.home, "env": self.environment, "timeout": TIMEOUT_SECONDS}
        return subprocess.run(command, input=stdin.encode(), capture_output=True, check=False, **options)

    def run(self, *arguments, stdin="", code=0):
        """Return the output with its line endings unchanged, and after a failure also the error."""
        result = self.try_run(*arguments, stdin=stdin)
        assert result.returncode == code, result.stdout + result.stderr
        return (result.stdout + result.stderr if code else result.stdout).decode()

    def read_secret(self, path):
        return json.loads(self.run("kv", "get", "-format=json", path))["data"]["data"]


@pytest.fixture(scope="module")
def server_variables(tmp_path_factory):
    directory = tmp_path_factory.mktemp("server")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    variables = {"VAULT_ADDR": f"https://{address}", "VAULT_CACERT": str(directory / "vault-ca.pem")}
    cli = CLI(directory, VAULT_TOKEN="root", **variables)
    flags = [f"-dev-tls-cert-dir={directory.as_posix()}", f"-dev-listen-address={address}", "-dev-root-token-id=root"]
    command = [find_program("bao"), "server", "-dev-tls", "-dev-no-store-token", *flags]
    with subprocess.Popen(command, cwd=directory, env=CLI(directory).environment) as server:
        try:
            deadline = time.monotonic() + TIMEOUT_SECONDS
            while (result := cli.try_run("kv", "put", "secret/ready", "a=b")).returncode:
                assert server.poll() is None, "the server has exited"
                assert time.monotonic() < deadline, result.stderr
                time.sleep(0.2)
            yield variables
        finally:
            server.kill()


@pytest.fixture
def cli(server_variables, tmp_path):
    home = tmp_path / "my hôme"
    home.mkdir()
    return CLI(home, VAULT_TOKEN="root", **server_variables)


def test_version_and_help_need_no_server(tmp_path):
    assert "(strongroom " in CLI(tmp_path).run("version")
    assert CLI(tmp_path).run("kv", "put", "-h").startswith("Usage: strongroom kv put")


def test_server_with_an_unknown_ca_is_rejected(cli):
    assert json.loads(cli.run("status", "-format=json"))["sealed"] is False
    del cli.environment["VAULT_CACERT"]
    assert "certificate" in cli.run("status", code=1)


def test_login_stores_the_token_for_later_commands(cli):
    del cli.environment["VAULT_TOKEN"]
    cli.run("token", "lookup", code=2)
    for _ in range(2):  # the second login replaces the file
        cli.run("login", "-", stdin="root\r\n")
    assert (cli.home / ".vault-token").read_bytes() == b"root"
    assert json.loads(cli.run("token", "lookup", "-format=json"))["data"]["policies"] == ["root"]


def test_values_from_an_argument_a_file_and_stdin_are_unchanged(cli):
    file = cli.home / "value.txt"
    file.write_bytes(TEXT.encode())
    cli.run("kv", "put", "secret/values", f"argument={TEXT}", f"file=@{file}", "stdin=-", stdin=TEXT)
    assert cli.read_secret("secret/values") == {"argument": TEXT, "file": TEXT, "stdin": TEXT}
    assert cli.run("kv", "get", "-field=file", "secret/values") == TEXT


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_policy_saved_on_windows_takes_effect(cli, encoding):
    policy = 'path "secret/data/ready" {\r\n  capabilities = ["read"]\r\n}\r\n'
    (cli.home / "policy.hcl").write_bytes(policy.encode(encoding))
    cli.run("policy", "write", encoding, "policy.hcl")
    cli.environment["VAULT_TOKEN"] = cli.run("token", "create", f"-policy={encoding}", "-field=token")
    assert cli.read_secret("secret/ready") == {"a": "b"}
    assert "permission denied" in cli.run("kv", "put", "secret/ready", "a=c", code=2)


def test_exported_folder_is_imported_with_names_that_windows_reserves(cli):
    names = ["con", "nested/a:b"]
    for name in names:
        cli.run("kv", "put", f"secret/exported/{name}", f"VALUE={TEXT}")
    cli.run("kv", "export", "-yes", "secret/exported/", "files")
    cli.run("kv", "import", "-yes", "secret/imported/", "files")
    assert [cli.read_secret(f"secret/imported/{name}") for name in names] == [{"VALUE": TEXT}] * 2


@pytest.mark.parametrize("flags", [[], ["-watch"]], ids=["once", "watch"])
def test_run_passes_the_secret_and_the_exit_code_but_no_token(cli, flags):
    cli.run("kv", "put", "secret/program", f"PASSWORD={TEXT}")
    script = "import json, os, sys; print(json.dumps([os.getenv('PASSWORD'), os.getenv('VAULT_TOKEN')])); sys.exit(3)"
    result = cli.try_run("run", *flags, "-path=secret/program", "--", sys.executable, "-c", script)
    assert result.returncode == 3, result.stderr
    assert json.loads(result.stdout) == [TEXT, None]
