"""A real PostgreSQL behind the `database` engine, whose manager is no superuser."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

import psycopg2
from support.servers.databases.postgres import Postgres, running_postgres

CREATE_USER = "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"


@dataclass(frozen=True)
class ApplicationDatabase:
    """Has the users `manager` and `second`, who may create roles, and `app`, for a static role."""

    server: Postgres

    def connect(self, post: Callable[[str, Any], object], mount: str, name: str, username: str) -> None:
        """Configure a connection in a mount, and a role of the same name."""
        url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{self.server.address}/app?sslmode=disable"
        fields = {"plugin_name": "postgresql-database-plugin", "connection_url": url, "allowed_roles": "*"}
        post(f"{mount}/config/{name}", fields | {"username": username, "password": "initial"})
        post(f"{mount}/roles/{name}", {"db_name": name, "creation_statements": CREATE_USER})

    def can_log_in(self, credentials: Mapping[str, str]) -> bool:
        host, _, port = self.server.address.partition(":")
        with suppress(psycopg2.OperationalError):
            user, password = credentials["username"], credentials["password"]
            psycopg2.connect(host=host, port=port, dbname="app", user=user, password=password).close()
            return True
        return False


@contextmanager
def running_application_database() -> Iterator[ApplicationDatabase]:
    with running_postgres() as server:
        with closing(psycopg2.connect(server.url)) as connection, connection, connection.cursor() as cursor:
            with (server.home / "data/pg_hba.conf").open("a") as rules:  # a node may have any loopback address
                rules.write("host all all 127.0.0.0/8 scram-sha-256\n")
            cursor.execute("SELECT pg_reload_conf(); CREATE ROLE app LOGIN")
            for name in ("manager", "second"):
                cursor.execute(f"CREATE ROLE {name} LOGIN CREATEROLE PASSWORD 'initial' IN ROLE pg_signal_backend")
                cursor.execute(f"GRANT app TO {name} WITH ADMIN OPTION")
        yield ApplicationDatabase(server)
