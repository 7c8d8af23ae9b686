"""The image runs as a container engine would run it: as PID 1, as its own user, read-only, and with only loopback."""

import json
import os
import shutil
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from support.harness.polling import wait_for
from support.servers.hosts.image import built_image, missing, read_image_config

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]

PREPARE = """ip link set lo up
mount --bind "$0" "$0"; mount -o remount,bind,ro "$0"
mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"
for directory in dev/shm tmp vault/data; do mount -t tmpfs tmpfs "$0/$directory"; done
exec chroot "$0" "$@"
"""


class Container:
    def __init__(self, image, arguments, variables, log):
        root, environment = image
        self.config = read_image_config()
        self.environment = environment | variables
        user, group = self.config["User"].split(":")
        self.as_user = ["setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups", "--no-new-privs"]
        isolate = [shutil.which("unshare"), "--mount", "--net", "--pid", "--fork", "sh", "-ec", PREPARE, root]
        command = [*isolate, *self.as_user, *self.config["Entrypoint"], *(arguments or self.config["Cmd"])]
        self.process = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    @property
    def pid(self):
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def execute(self, *command):
        enter = ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid", "--root", "--wd"]
        return subprocess.run(
            [*enter, *self.as_user, *command], env=self.environment, capture_output=True, text=True, check=False
        )

    def check_health(self):
        return self.execute(*self.config["Healthcheck"]["Test"][1:]).returncode


@pytest.fixture(scope="module")
def image():
    if lacks := missing():
        pytest.skip(f"NOT TESTED: the image needs {', '.join(lacks)}")
    with built_image() as built:
        yield built


@contextmanager
def running_container(image, log_path, *arguments, until="server started", **variables):
    with log_path.open("w") as log:
        container = Container(image, arguments, variables, log)
    try:
        wait_for(lambda: container.process.poll() is not None or until in log_path.read_text(), log_path.read_text)
        assert until in log_path.read_text()
        yield container
    finally:
        if container.process.poll() is None:
            os.kill(container.pid, signal.SIGKILL)
        container.process.wait()


def test_default_command_is_healthy_serves_and_stops_on_sigterm(image, tmp_path):
    with running_container(image, tmp_path / "log", VAULT_DEV_ROOT_TOKEN_ID="root") as container:
        assert container.check_health() == 0
        client = ["env", "VAULT_ADDR=http://127.0.0.1:8200", "VAULT_TOKEN=root", "docker-entrypoint.sh"]
        container.execute(*client, "write", "cubbyhole/a", "value=stored").check_returncode()
        assert container.execute(*client, "read", "-field=value", "cubbyhole/a").stdout.strip() == "stored"
        os.kill(container.pid, signal.SIGTERM)
        assert container.process.wait(60) == 0


def test_tls_listener_on_another_port_is_healthy_and_the_hook_of_the_chart_stops_it(image, tmp_path):
    with running_container(image, tmp_path / "log", "-dev-tls", "-dev-listen-address=0.0.0.0:8300") as container:
        assert container.check_health() == 0
        container.execute("sh", "-c", "kill -SIGTERM $(pidof vault)")
        assert container.process.wait(60) == 0


def test_sealed_server_is_healthy_only_while_its_listener_is_reachable(image, tmp_path):
    config = {
        "storage": {"file": {"path": "/vault/data/file"}},
        "listener": {"unix": {"address": "/tmp/api.sock"}},
        "disable_mlock": True,
    }
    with running_container(image, tmp_path / "log", "server", VAULT_LOCAL_CONFIG=json.dumps(config)) as container:
        assert container.check_health() == 0
        container.execute("rm", "/tmp/api.sock").check_returncode()
        assert container.check_health() == 1


def test_server_starts_if_the_address_file_cannot_be_written(image, tmp_path):
    variables = {"STRONGROOM_ADDRESS_FILE": "/read-only", "VAULT_ADDR": "http://127.0.0.1:8200"}
    with running_container(image, tmp_path / "log", **variables) as container:
        assert container.check_health() == 0
    assert "address file was not written" in (tmp_path / "log").read_text()


@pytest.mark.parametrize(
    ("arguments", "output"),
    [
        (["-version"], "(strongroom "),
        (["login", "-help"], "vault login"),
        (["id"], "uid=100(vault) gid=1000(vault)"),
        (["python3", "-c", "import ssl; print(ssl.OPENSSL_VERSION)"], "OpenSSL"),
        (["/opt/strongroom/bin/pip", "show", "strongroom"], "Name: strongroom"),
        (["sh", "-c", "command -v gcc || command -v micromamba || echo no build tools"], "no build tools"),
    ],
)
def test_arguments_select_the_cli_or_another_program(image, tmp_path, arguments, output):
    with running_container(image, tmp_path / "log", *arguments, until=output) as container:
        assert container.process.wait(60) == 0
