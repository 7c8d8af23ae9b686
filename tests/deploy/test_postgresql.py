"""The scripts that create the tables and privileges for `storage "postgresql"`."""

from pathlib import Path

import asyncpg
import pytest
from support.harness.clusters.database_cluster import running_database_cluster
from support.servers.databases.postgres import running_postgres

from strongroom_cluster.postgresql.schema import build_statements

SCRIPTS = Path(__file__).resolve().parents[2] / "deploy" / "postgresql"
USER = "vault"


def test_schema_script_equals_the_schema_that_the_server_creates():
    lines = (SCRIPTS / "schema.sql").read_text().splitlines()
    written = "\n".join(line for line in lines if not line.startswith("--"))
    assert written.strip() == build_statements("strongroom").create.replace('"', "").strip()


async def give(url):
    """Run the scripts as an administrator."""
    connection = await asyncpg.connect(url)
    try:
        await connection.execute(f"CREATE ROLE {USER} LOGIN PASSWORD 'of-the-server'")
        for name in ("schema.sql", "grants.sql"):
            await connection.execute((SCRIPTS / name).read_text())
    finally:
        await connection.close()


@pytest.mark.integration
async def test_server_runs_with_only_the_granted_privileges(tmp_path):
    with running_postgres() as server:
        await give(server.url)
        own = server.url.replace(server.url.split("//")[1].split("@")[0], f"{USER}:of-the-server")
        with running_database_cluster(tmp_path, own, 1, table="strongroom") as cluster:
            (node,) = cluster
            mounted = node.request("POST", "sys/mounts/kv", {"type": "kv"}, cluster.token)
            assert mounted.status == 204, mounted
            assert node.request("POST", "kv/a", {"x": "1"}, cluster.token).status == 204
            assert node.request("GET", "kv/a", token=cluster.token).body["data"] == {"x": "1"}
