"""The database suite with a plugin that is built with the Go SDK, and with a built-in one, here and on Vault."""

import json
import secrets
from contextlib import closing

import psycopg2
import pytest
from support.harness.clusters.plugin_server import running_plugin_server
from support.servers.databases.postgres import ADMIN, ADMIN_PASSWORD, DATABASE, running_postgres
from support.servers.go_plugins import build_plugin
from support.suites.database_suite import Database, DatabaseSuite

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(1200)]


@pytest.fixture(scope="module", params=["strongroom", pytest.param("vault", marks=pytest.mark.sweep)])
def server(request, tmp_path_factory):
    with running_plugin_server(request.param, tmp_path_factory.mktemp(request.param)) as server:
        server.register("database", "file", build_plugin("database"))
        yield server


@pytest.fixture(scope="module")
def postgres():
    with running_postgres() as postgres:
        yield postgres


class FileDatabase(Database):
    root = "root", "root-password"
    creation_statement = "create"
    failing_statement = "fail"

    def __init__(self, file, **login):
        self._file = file
        file.write_text(json.dumps({"root": {"password": self.root[1]}}))
        self.connection = {"plugin_name": "file", "file": str(file), **login}

    def _load(self):
        return json.loads(self._file.read_text())

    def add_user(self, username, password):
        self._file.write_text(json.dumps(self._load() | {username: {"password": password}}))

    def can_log_in(self, username, password):
        return self._load().get(username, {}).get("password") == password

    def list_users(self):
        return set(self._load())


class PostgresDatabase(Database):
    creation_statement = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"""
    failing_statement = "GRANT missing TO missing"

    def __init__(self, postgres):
        self._url = f"postgresql://{postgres.address}/{DATABASE}?sslmode=disable"
        self.root = f"root_{secrets.token_hex(4)}", "root-password"
        self._execute(f"CREATE ROLE {self.root[0]} SUPERUSER LOGIN PASSWORD '{self.root[1]}'")
        self.connection = {
            "plugin_name": "postgresql-database-plugin",
            "connection_url": self._url.replace("//", "//{{username}}:{{password}}@"),
            "username": self.root[0],
            "password": self.root[1],
        }

    def _execute(self, statement, username=ADMIN, password=ADMIN_PASSWORD):
        connection = psycopg2.connect(self._url, user=username, password=password)
        with closing(connection), connection, connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def add_user(self, username, password):
        self._execute(f"CREATE ROLE {username} LOGIN PASSWORD '{password}'")

    def can_log_in(self, username, password):
        try:
            return bool(self._execute("SELECT 1", username, password))
        except psycopg2.OperationalError:
            return False

    def list_users(self):
        return {name for (name,) in self._execute("SELECT rolname FROM pg_roles")}


class TestGoPlugin(DatabaseSuite):
    @pytest.fixture
    def database(self, tmp_path):
        return FileDatabase(tmp_path / "users.json", username="root", password="root-password")


class TestGoPluginWithoutUsername(DatabaseSuite):
    @pytest.fixture
    def database(self, tmp_path):
        return FileDatabase(tmp_path / "users.json", api_key="root-password")


class TestBuiltInPostgreSQL(DatabaseSuite):
    @pytest.fixture
    def database(self, postgres):
        return PostgresDatabase(postgres)
