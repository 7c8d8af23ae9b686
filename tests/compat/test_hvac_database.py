"""hvac's `secrets.database`, unmodified, against a real server process and a real PostgreSQL."""

from collections.abc import Callable

import hvac
import hvac.exceptions as errors
import psycopg2
import pytest
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD
from support.servers.databases.postgres import Postgres

CREATION = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
ROTATION = "ALTER ROLE \"{{name}}\" PASSWORD '{{password}}'"


def logs_in(postgres: Postgres, account: dict[str, str]) -> bool:
    host, port = postgres.address.split(":")
    try:
        psycopg2.connect(
            host=host, port=port, dbname="app", user=account["username"], password=account["password"]
        ).close()
    except psycopg2.OperationalError:
        return False
    return True


def test_hvac_manages_database_connections_roles_and_credentials(
    root: hvac.Client, unique: Callable[[str], str], postgres: Postgres
) -> None:
    mount = unique("database")
    root.sys.enable_secrets_engine("database", path=mount)
    database = root.secrets.database
    url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app"
    account = {"connection_url": url, "username": ADMIN, "password": ADMIN_PASSWORD}
    database.configure("pg", "postgresql-database-plugin", True, ["app", "fixed"], mount_point=mount, **account)
    assert database.read_connection("pg", mount_point=mount)["data"]["connection_details"]["username"] == ADMIN
    assert database.list_connections(mount_point=mount)["data"]["keys"] == ["pg"]

    database.create_role("app", "pg", [CREATION], default_ttl="10m", max_ttl="1h", mount_point=mount)
    assert database.read_role("app", mount_point=mount)["data"]["default_ttl"] == 600
    credentials = database.generate_credentials("app", mount_point=mount)
    assert logs_in(postgres, credentials["data"])

    user = credentials["data"]["username"]
    database.create_static_role("fixed", "pg", user, [ROTATION], 3600, mount_point=mount)
    assert not logs_in(postgres, credentials["data"])
    first = database.get_static_credentials("fixed", mount_point=mount)["data"]
    database.rotate_static_role_credentials("fixed", mount_point=mount)
    assert not logs_in(postgres, first)
    assert logs_in(postgres, database.get_static_credentials("fixed", mount_point=mount)["data"])
    database.delete_static_role("fixed", mount_point=mount)

    root.sys.revoke_lease(credentials["lease_id"])
    database.reset_connection("pg", mount_point=mount)
    database.delete_connection("pg", mount_point=mount)
    with pytest.raises(errors.InvalidRequest, match="failed to find entry"):
        database.generate_credentials("app", mount_point=mount)
    root.sys.disable_secrets_engine(mount)
