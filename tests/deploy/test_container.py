"""The image runs as a container engine would run it: as PID 1, as its own user or another, read-only, and with only loopback."""

import asyncio
import ctypes
import json
import os
import resource
import shlex
import shutil
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path

import asyncpg
import pytest
from support.harness.polling import wait_for
from support.servers.databases.postgres import running_postgres
from support.servers.debian import package
from support.servers.hosts.image import built_image, missing, read_image_config

from strongroom_node.process.swap import can_be_swapped

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]

PREPARE = """ip link set lo up
mount --bind "$0" "$0"; mount -o remount,bind,ro "$0"
mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"
for directory in dev/shm tmp vault/data; do mount -t tmpfs tmpfs "$0/$directory"; done
{mounts}
exec chroot "$0" "$@"
"""
CLONE_NEWNET = 0x40000000
OTHER_USERS = ["1001:1001", "1000680000:0"]
"""Typical users of Compose and OpenShift."""

GUIDE_SERVER_COMMAND = ["vault", "server", "-config=/vault/config"]
GUIDE_SERVER_VARIABLES = {
    "VAULT_ADDR": "http://0.0.0.0:8200",
    "VAULT_API_ADDR": "http://0.0.0.0:8200",
    "VAULT_LOCAL_CONFIG": """{
      "backend": {
        "postgresql": {"connection_url": "postgres://vault:vault_password@vault-postgres:5432/vault?sslmode=disable"}
      },
      "listener": {"tcp": {"address": "0.0.0.0:8200", "tls_disable": true}},
      "ui": true,
      "log_level": "INFO",
      "default_lease_ttl": "168h",
      "max_lease_ttl": "720h"
    }""",
}
GUIDE_AGENT_COMMAND = ["vault", "agent", "-config=/vault/config/agent.hcl"]
GUIDE_AGENT_VARIABLES = {"VAULT_ADDR": "http://vault-server:8200"}
AGENT_CONFIG = r"""
auto_auth {
  method "token_file" { config = { token_file_path = "/vault/config/token" } }
}
template {
  contents = "{{ with secret \"cubbyhole/a\" }}{{ .Data.value }}{{ end }}"
  destination = "/vault/data/secret"
  command = "pkill -0 vault && killall -0 vault && touch /vault/data/notified"
}
"""
HEALTH_URL = "http://127.0.0.1:8200/v1/sys/health"  # BusyBox's wget tries only one address of localhost, maybe ::1
PORT_CHECKS = [
    "nc -z localhost 8200",
    "nc -zv 0.0.0.0 8200",
    "nc -vz -w 2 127.0.0.1 8200",
    "nc -z -n -w1 127.0.0.1 8200",
    "timeout 5 nc -z 127.0.0.1 8200",
    r"printf 'GET /v1/sys/health HTTP/1.0\r\n\r\n' | nc -w 5 localhost 8200 | grep -q '200 OK'",
    "nc localhost 8200 < /dev/null",
    f"wget --spider {HEALTH_URL}",
    f"wget --no-verbose --tries=1 --spider {HEALTH_URL}",
    f"wget --spider --quiet --proxy off '{HEALTH_URL}?standbyok=true&sealedcode=204'",
    f"wget -q -Y off -T 5 -t 1 -O /dev/null {HEALTH_URL}",
    f"wget -nv --timeout=5 --output-document=- --header 'X-Vault-Token: root' {HEALTH_URL}",
    f"wget -S --spider {HEALTH_URL} 2>&1 | grep -E 'HTTP/1.1 (200|429)'",
    f"wget -qO- {HEALTH_URL} | grep -q '\"sealed\":false'",
    "netstat -tln | grep -q ':8200 '",
    "netstat -an | grep LISTEN | grep -c 8200",
    "netstat -tulpn | egrep ':8200 '",
    "vault status -address=http://127.0.0.1:8200 | awk '/Sealed/ { print $2 }' | grep -x false",
]
"""Commands of health checks and start scripts for Vault's image. Each must fail for a port without a listener."""
PROCESS_CHECKS = [
    "pgrep vault",
    "pgrep -x vault",
    "pgrep -f '[v]ault server'",
    "pidof vault",
    "pkill -0 vault",
    "killall -0 vault",
    "ps | grep -q '[v]ault'",
    "ps aux | grep -q '[v]ault server'",
    "ps -ef | grep -q '[v]ault server'",
    "ps -o pid,comm | grep -qw vault",
]


class Container:
    def __init__(self, image, arguments, variables, log, *, user, volumes, shares_network, limit):
        root, environment = image
        self.config = read_image_config()
        self.environment = environment | variables
        user, group = (user or self.config["User"]).split(":")
        self.as_user = ["setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups", limit]
        mounts = [shlex.join(["mount", "--bind", str(source), f"{root}{target}"]) for source, target in volumes]
        script = PREPARE.format(mounts="\n".join(mounts))
        network = [] if shares_network else ["--net"]
        isolate = [shutil.which("unshare"), "--mount", *network, "--pid", "--fork", "sh", "-ec", script, root]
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

    def read_output(self, *command):
        result = self.execute(*command)
        assert result.returncode == 0, result.stderr
        return result.stdout.strip()

    def initialize(self):
        """Initialize and unseal the server, and use its root token from now on."""
        options = ["-key-shares=1", "-key-threshold=1", "-format=json"]
        keys = json.loads(self.read_output("vault", "operator", "init", *options))
        self.read_output("vault", "operator", "unseal", keys["unseal_keys_b64"][0])
        self.environment["VAULT_TOKEN"] = keys["root_token"]
        wait_for(lambda: self.execute("wget", "-q", "--spider", "http://127.0.0.1:8200/v1/sys/health").returncode == 0)

    def check_health(self):
        return self.execute(*self.config["Healthcheck"]["Test"][1:]).returncode


@pytest.fixture(scope="module")
def image():
    if lacks := missing():
        pytest.skip(f"NOT TESTED: the image needs {', '.join(lacks)}")
    with built_image() as built:
        yield built


@contextmanager
def running_container(
    image,
    log_path,
    *arguments,
    until="server started",
    user="",
    volumes=(),
    shares_network=False,
    limit="--no-new-privs",
    **variables,
):
    with log_path.open("w") as log:
        container = Container(
            image, arguments, variables, log, user=user, volumes=volumes, shares_network=shares_network, limit=limit
        )
    try:
        wait_for(lambda: container.process.poll() is not None or until in log_path.read_text(), log_path.read_text)
        assert until in log_path.read_text()
        yield container
    finally:
        if container.process.poll() is None:
            os.kill(container.pid, signal.SIGKILL)
        container.process.wait()


def create_volume(image, directory, target, owner=""):
    """Create a volume with the mode and, by default, the owner of the image's directory, as Docker does."""
    status = Path(f"{image[0]}{target}").stat()
    directory.mkdir()
    directory.chmod(status.st_mode)
    os.chown(directory, *(map(int, owner.split(":")) if owner else (status.st_uid, status.st_gid)))
    return directory, target


def write_readable_file(path, text):
    path.write_text(text)
    path.chmod(0o644)


@contextmanager
def private_network():
    """Move this thread and its future children to a network with only loopback, where fixed ports are free."""
    libc = ctypes.CDLL(None)
    with Path("/proc/thread-self/ns/net").open("rb") as original:
        assert libc.unshare(CLONE_NEWNET) == 0
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield
        finally:
            assert libc.setns(original.fileno(), CLONE_NEWNET) == 0


@pytest.fixture
def guide_hosts(image, tmp_path):
    """Run the guide's PostgreSQL in a private network, and provide the volume that resolves the services' names."""

    async def create_database(url):
        connection = await asyncpg.connect(url)
        await connection.execute("CREATE USER vault PASSWORD 'vault_password'")
        await connection.execute("CREATE DATABASE vault OWNER vault")
        await connection.close()

    package("postgres")  # a download needs the machine's network
    (image[0] / "etc/hosts").touch()
    write_readable_file(tmp_path / "hosts", "127.0.0.1 localhost vault-postgres vault-server\n")
    with private_network(), running_postgres(port="5432") as database:
        asyncio.run(create_database(database.url.replace(database.address, "127.0.0.1:5432")))
        yield tmp_path / "hosts", "/etc/hosts"


@pytest.mark.parametrize("user", ["", *OTHER_USERS])
def test_server_and_agent_of_a_compose_file_for_vault_run_unchanged(image, tmp_path, guide_hosts, user):
    server_volumes = [
        guide_hosts,
        create_volume(image, tmp_path / "config", "/vault/config", "0:0"),
        create_volume(image, tmp_path / "data", "/vault/data"),
        create_volume(image, tmp_path / "logs", "/vault/logs"),
    ]
    agent_volumes = [
        guide_hosts,
        create_volume(image, tmp_path / "agent-config", "/vault/config", "0:0"),
        create_volume(image, tmp_path / "agent-data", "/vault/data"),
    ]
    options = {"user": user, "volumes": server_volumes, "shares_network": True, **GUIDE_SERVER_VARIABLES}
    with running_container(image, tmp_path / "log", *GUIDE_SERVER_COMMAND, **options) as server:
        server.initialize()
        server.read_output("vault", "write", "cubbyhole/a", "value=stored")
        write_readable_file(tmp_path / "agent-config/token", server.environment["VAULT_TOKEN"])
        write_readable_file(tmp_path / "agent-config/agent.hcl", AGENT_CONFIG)
        agent_log = tmp_path / "agent.log"
        options = {"until": "started", "volumes": agent_volumes, "shares_network": True, **GUIDE_AGENT_VARIABLES}
        with running_container(image, agent_log, *GUIDE_AGENT_COMMAND, **options) as agent:
            wait_for((tmp_path / "agent-data/notified").exists, agent_log.read_text)
            assert (tmp_path / "agent-data/secret").read_text() == "stored"
            for container in (agent, server):
                assert container.check_health() == 0
                os.kill(container.pid, signal.SIGTERM)
                assert container.process.wait(60) == 0


def test_other_user_runs_raft_from_local_json_and_its_data_stays_private(image, tmp_path):
    user = OTHER_USERS[1]
    config = {"storage": {"raft": {"path": "/vault/data"}}, "listener": {"tcp": {"tls_disable": True}}}
    variables = {
        "VAULT_ADDR": "http://127.0.0.1:8200",
        "VAULT_LOCAL_CONFIG": json.dumps(config),
        "VAULT_REDIRECT_INTERFACE": "lo",
        "VAULT_CLUSTER_INTERFACE": "lo",
        "VAULT_CLUSTER_ADDR": "https://0.0.0.0:8201",
    }
    volumes = [create_volume(image, tmp_path / "data", "/vault/data", user)]
    command = ["server", "-config=/vault/config/local.json"]
    with running_container(image, tmp_path / "log", *command, user=user, volumes=volumes, **variables) as container:
        container.initialize()
        assert "https://127.0.0.1:8201" in container.read_output("vault", "status")
        assert container.read_output("find", "/vault/data", "-mindepth", "1", "-perm", "/077") == ""
    for name in ("audit", "data", "file"):
        assert (image[0] / "vault" / name).stat().st_mode & 0o027 == 0


@pytest.mark.parametrize("user", ["", *OTHER_USERS])
def test_default_command_is_healthy_serves_and_stops_on_sigterm(image, tmp_path, user):
    with running_container(image, tmp_path / "log", user=user, VAULT_DEV_ROOT_TOKEN_ID="root") as container:
        assert container.check_health() == 0
        client = ["env", "VAULT_ADDR=http://127.0.0.1:8200", "VAULT_TOKEN=root", "docker-entrypoint.sh"]
        container.execute(*client, "write", "cubbyhole/a", "value=stored").check_returncode()
        assert container.execute(*client, "read", "-field=value", "cubbyhole/a").stdout.strip() == "stored"
        os.kill(container.pid, signal.SIGTERM)
        assert container.process.wait(60) == 0


def test_tools_accept_the_options_of_health_checks_for_the_image_of_vault(image, tmp_path):
    (image[0] / "etc/hosts").touch()
    write_readable_file(tmp_path / "hosts", "127.0.0.1 localhost\n::1 localhost\n")  # as from Docker
    volumes = [(tmp_path / "hosts", "/etc/hosts")]
    with running_container(image, tmp_path / "log", volumes=volumes, VAULT_DEV_ROOT_TOKEN_ID="root") as container:
        results = {
            check: container.execute("timeout", "20", "sh", "-c", check) for check in PORT_CHECKS + PROCESS_CHECKS
        }
        assert {
            check: (result.returncode, result.stderr) for check, result in results.items() if result.returncode
        } == {}
        closed_port_checks = [check.replace("8200", "8299") for check in PORT_CHECKS]
        assert [check for check in closed_port_checks if container.execute("sh", "-c", check).returncode == 0] == []


def test_tls_listener_on_another_port_is_healthy_and_the_hook_of_the_chart_stops_it(image, tmp_path):
    with running_container(image, tmp_path / "log", "-dev-tls", "-dev-listen-address=0.0.0.0:8300") as container:
        assert container.check_health() == 0
        container.read_output("wget", "--spider", "--no-check-certificate", "https://127.0.0.1:8300/v1/sys/health")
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


@pytest.mark.parametrize("command", [["server"], GUIDE_SERVER_COMMAND])
@pytest.mark.parametrize(("capabilities", "is_locked"), [("-all,+ipc_lock", "true"), ("-all", "false")])
def test_server_locks_its_memory_if_the_container_has_ipc_lock(image, tmp_path, command, capabilities, is_locked):
    if resource.getrlimit(resource.RLIMIT_MEMLOCK)[0] == resource.RLIM_INFINITY or can_be_swapped():
        pytest.skip("not applicable: this machine has swap, or no limit on locked memory")
    config = json.dumps({"storage": {"inmem": {}}, "listener": {"tcp": {"tls_disable": True}}})
    variables = {"VAULT_LOCAL_CONFIG": config, "TMPDIR": "/dev/shm"}
    limit = f"--bounding-set={capabilities}"
    with running_container(image, tmp_path / "log", *command, limit=limit, **variables) as container:
        assert container.check_health() == 0
        (server_pid,) = Path(f"/proc/{container.pid}/task/{container.pid}/children").read_text().split()
        assert b"\0TMPDIR=/dev/shm\0" in b"\0" + Path(f"/proc/{server_pid}/environ").read_bytes()
        container.execute("sh", "-c", "kill -SIGTERM $(pidof vault)")
        assert container.process.wait(60) == 0
    assert f"supported: true, enabled: {is_locked}" in (tmp_path / "log").read_text()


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
        (["patch", "-help"], "vault patch"),
        (["which", "ash", "ip", "nc", "netstat", "nslookup", "pgrep", "ps", "unzip", "vi"], "/vi"),
        (["id"], "uid=100(vault) gid=1000(vault)"),
        (["python3", "-c", "import ssl; print(ssl.OPENSSL_VERSION)"], "OpenSSL"),
        (["/opt/strongroom/bin/pip", "show", "strongroom"], "Name: strongroom"),
        (["sh", "-c", "command -v gcc || command -v micromamba || echo no build tools"], "no build tools"),
    ],
)
def test_arguments_select_the_cli_or_another_program(image, tmp_path, arguments, output):
    with running_container(image, tmp_path / "log", *arguments, until=output) as container:
        assert container.process.wait(60) == 0
