"""A real Patroni with the settings of `deploy/postgresql/patroni.yml`: a write that no standby has is not acknowledged."""

import asyncio
import json
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path

import asyncpg
import pytest
import yaml
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, folder
from support.servers.debian import package, without_root
from support.servers.server import free_port, stop

FILE = Path(__file__).resolve().parents[2] / "deploy" / "postgresql" / "patroni.yml"
START_SECONDS_MAX = 150


def configuration(home, binaries, port, api):
    """Complete the file with machine-specific settings. The DCS is Patroni's built-in one, with a single node."""
    account = {"username": ADMIN, "password": ADMIN_PASSWORD}
    whole = yaml.safe_load(FILE.read_text())
    whole["bootstrap"]["initdb"] = [{"encoding": "UTF8"}, {"locale": "C.UTF-8"}, "no-sync"]
    return whole | {
        "scope": "vault",
        "name": "one",
        "restapi": {"listen": f"127.0.0.1:{api}", "connect_address": f"127.0.0.1:{api}"},
        "raft": {"data_dir": str(home / "raft"), "self_addr": f"127.0.0.1:{free_port()}"},
        "postgresql": {
            "listen": f"127.0.0.1:{port}",
            "connect_address": f"127.0.0.1:{port}",
            "data_dir": str(home / "data"),
            "bin_dir": str(binaries),
            "authentication": {"superuser": account, "replication": {"username": "copier", "password": "copierpw"}},
            "parameters": {"unix_socket_directories": str(home)},
        },
    }


@contextmanager
def running_patroni():
    """Run Patroni, and yield the ports of its PostgreSQL and its API."""
    patroni, server = package("patroni"), package("postgres")
    home, port, api = folder("patroni-"), free_port(), free_port()
    (home / "patroni.yml").write_text(yaml.safe_dump(configuration(home, server.program.parent, port, api)))
    modules = [patroni.path("/usr/lib/python3/dist-packages"), Path(find_spec("pysyncobj").origin).parents[1]]
    environment = {**patroni.environment, "HOME": str(home), "PYTHONPATH": ":".join(map(str, modules))}
    with (home / "log").open("wb") as log:
        command = [patroni.program, home / "patroni.yml"]
        process = subprocess.Popen(command, env=environment, cwd=home, stdout=log, stderr=log, **without_root())
    try:
        yield port, api, lambda: process.poll() is None, home / "log"
    finally:
        stop(process)
        shutil.rmtree(home)


async def settled(port, api):
    """Return a connection and Patroni's cluster configuration. Raises an error until both exist."""
    with urllib.request.urlopen(f"http://127.0.0.1:{api}/config", timeout=10) as response:
        agreed = json.load(response)
    account = {"user": ADMIN, "password": ADMIN_PASSWORD, "database": "postgres"}
    connection = await asyncpg.connect(host="127.0.0.1", port=port, **account)
    if await connection.fetchval("SHOW synchronous_standby_names") == "*":
        return connection, agreed
    await connection.close()
    raise OSError("not yet")


@pytest.mark.slow
async def test_patroni_configuration_enables_synchronous_replication():
    with running_patroni() as (port, api, is_running, log):
        ends = time.monotonic() + START_SECONDS_MAX
        while True:
            assert is_running(), log.read_text()[-3000:]
            assert time.monotonic() < ends, log.read_text()[-3000:]
            try:
                connection, agreed = await settled(port, api)
                break
            except (OSError, asyncpg.PostgresError) as error:
                if isinstance(error, urllib.error.HTTPError):
                    error.close()
                await asyncio.sleep(0.5)
        wanted = yaml.safe_load(FILE.read_text())["bootstrap"]["dcs"]
        assert {name: agreed[name] for name in wanted} == wanted
        for name, value in wanted["postgresql"]["parameters"].items():
            assert await connection.fetchval(f"SHOW {name}") == str(value)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(connection.execute("CREATE TABLE kept (x int)"), 3)
        connection.terminate()
