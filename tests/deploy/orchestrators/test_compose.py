"""The services that Compose resolves from `deploy/compose`, as processes with other addresses and directories.

No container engine is involved, so this does not test their images, limits or networks.
"""

import asyncio
import os
import re
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import asyncpg
import pytest
import yaml
from support.harness.clusters.cluster import Node, NoResponse
from support.harness.clusters.database_cluster import running_database
from support.harness.polling import wait_for
from support.servers.debian import PROJECT, package
from support.servers.server import BINARY, clean_environment, free_port, stop

COMPOSE = PROJECT / "deploy/compose"


def resolve_services(file, directory):
    """Generate the secrets with the command at the top of the file, and let Compose insert them."""
    (command,) = re.findall(r"(?m)^#   (.* > strongroom\.env\))$", file.read_text())
    subprocess.run(["sh", "-c", command], cwd=directory, check=True)
    compose = package("docker-compose")
    environment = {**compose.environment, "PYTHONPATH": str(compose.path("/usr/lib/python3/dist-packages"))}
    words = [compose.program, "--env-file", directory / "strongroom.env", "--file", file, "config"]
    return yaml.safe_load(subprocess.check_output(words, env=environment))["services"]


async def create_postgres_user(url, variables):
    """Create the user and the database, as PostgreSQL's image does."""
    connection = await asyncpg.connect(url)
    try:
        await connection.execute(
            "CREATE USER {POSTGRES_USER} SUPERUSER PASSWORD '{POSTGRES_PASSWORD}'".format(**variables)
        )
        await connection.execute("CREATE DATABASE {POSTGRES_DB}".format(**variables))
    finally:
        await connection.close()


class LocalProject:
    """Gives each service a loopback address of its own, where it keeps its ports."""

    def __init__(self, directory, services, database_address):
        self._directory = directory
        self._services = services
        self._database_address = database_address
        self.hosts = {name: "127.82.{}.{}".format(*divmod(free_port(), 256)) for name in services}
        (directory / "vault").symlink_to(BINARY)

    def start(self, name):
        service = self._services[name]
        root = self._directory / name
        for source, target, _ in (volume.split(":") for volume in service["volumes"]):
            path = root / target.lstrip("/")
            path.parent.mkdir(parents=True, exist_ok=True)
            if source.startswith("/"):
                path.write_text(self._localize(name, Path(source).read_text()))
            else:
                path.mkdir()
        if name == "balancer":
            haproxy = package("haproxy")
            command = [haproxy.program, "-db", "-f", root / "usr/local/etc/haproxy/haproxy.cfg"]
            return subprocess.Popen(command, env=haproxy.environment)
        variables = {key: self._localize(name, value) for key, value in service["environment"].items()}
        variables |= {
            "PATH": f"{self._directory}:{os.environ['PATH']}",
            "VAULT_CONFIG_DIR": f"{root}/vault/config",
            "STATE_DIRECTORY": f"{root}/vault/data",
        }
        command = ["sh", PROJECT / "deploy/container/entrypoint.sh", *service["command"]]
        return subprocess.Popen(command, env=clean_environment(root, variables))

    def _localize(self, name, text):
        text = re.sub(r"(0\.0\.0\.0|127\.0\.0\.1|(?<=bind )):8200", f"{self.hosts[name]}:8200", text)
        text = re.sub(r"\b(one|two|three)(?=:820[01])", lambda match: self.hosts[match[1]], text)
        text = re.sub(r"database:(5432|3306)", self._database_address, text)
        text = text.replace("172.30.82.2/", "127.0.0.1/").replace("127.0.0.11:53", f"{self.hosts[name]}:8253")
        return text.replace('"/vault/', f'"{self._directory}/{name}/vault/')


def wait_for_success(node, *request):
    def try_request():
        with suppress(NoResponse):
            response = node.request(*request)
            return response.status < 300 and response
        return None

    return wait_for(try_request)


@pytest.mark.slow
@pytest.mark.parametrize("storage_name", ["raft", "postgresql", "mysql"])
def test_services_initialize_a_cluster_that_survives_its_active_node(tmp_path, storage_name):
    services = resolve_services(COMPOSE / f"{storage_name}.yml", tmp_path)
    with ExitStack() as stack:
        database_address = ""
        if service := services.pop("database", None):
            database = stack.enter_context(running_database(storage_name))
            database_address = database.address
            if storage_name == "mysql":
                database.create_storage_user()
            else:
                asyncio.run(create_postgres_user(database.url, service["environment"]))
        project = LocalProject(tmp_path, services, database_address)
        nodes = {name: Node(name, tmp_path, 8200, 8201, host=host) for name, host in project.hosts.items()}
        for name, node in nodes.items():
            node.process = project.start(name)
            stack.callback(stop, node.process)
        for node in nodes.values():
            wait_for_success(node, "GET", "sys/health?standbyok=true")
        published = [nodes[name] for name, service in services.items() if "ports" in service]
        credentials = {"password": services["one"]["environment"]["ADMIN_PASSWORD"]}
        login = wait_for_success(published[0], "POST", "auth/userpass/login/admin", credentials)
        token = login.body["auth"]["client_token"]

        def find_dispensable_active_node():
            members = wait_for_success(published[0], "GET", "sys/ha-status", None, token).data["nodes"]
            addresses = [each["api_address"] for each in members if each["active_node"] and each["safe_to_stop"]]
            return next((node for node in nodes.values() if node.address in addresses), None)

        active_node = wait_for(find_dispensable_active_node)
        assert stop(active_node.process) == 0
        survivor = next(node for node in published if node is not active_node)
        wait_for_success(survivor, "POST", "sys/mounts/kv", {"type": "kv"}, token)
        wait_for(lambda: any("sys/mounts/kv" in log.read_text() for log in tmp_path.glob("*/vault/logs/audit.log")))
