"""What the database engine does with every plugin, built in or external. Vault passes these tests too.

A subclass provides the fixtures `server`, a `PluginServer`, and `database`, a `Database`.
"""

import secrets
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.harness.polling import wait_for


class Database(ABC):
    """A database with a new root user."""

    connection: dict
    """The fields of a connection."""
    root: tuple[str, str]
    """The root user's name and password."""
    creation_statement: str
    failing_statement: str

    @abstractmethod
    def add_user(self, username, password): ...

    @abstractmethod
    def can_log_in(self, username, password): ...

    @abstractmethod
    def list_users(self): ...


class DatabaseSuite:
    @pytest.fixture
    def mount(self, server, database):
        mount = f"db-{secrets.token_hex(4)}"
        server.write(f"sys/mounts/{mount}", type="database")
        server.write(f"{mount}/config/one", **database.connection, allowed_roles="app,fixed")
        role = {"creation_statements": database.creation_statement, "default_ttl": "1h", "max_ttl": "2h"}
        server.write(f"{mount}/roles/app", db_name="one", **role)
        yield mount
        assert server.request("DELETE", f"sys/mounts/{mount}").status == 204

    @pytest.fixture
    def static_role(self, database):
        username = f"user_{secrets.token_hex(4)}"
        database.add_user(username, "initial")
        return {"db_name": "one", "username": username, "rotation_period": "1h"}

    def test_user_is_created_renewed_and_deleted_with_its_lease(self, server, database, mount):
        lease = server.request("GET", f"{mount}/creds/app").body
        assert (lease["lease_duration"], lease["renewable"]) == (3600, True)
        assert database.can_log_in(**lease["data"])
        renewal = server.write("sys/leases/renew", lease_id=lease["lease_id"], increment="10h")
        assert 3600 < renewal.body["lease_duration"] <= 7200
        assert database.can_log_in(**lease["data"])
        server.write("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
        assert lease["data"]["username"] not in database.list_users()

    def test_user_is_deleted_when_its_lease_expires(self, server, database, mount):
        server.write(f"{mount}/roles/app", default_ttl="1s")
        username = server.read(f"{mount}/creds/app")["username"]
        wait_for(lambda: username not in database.list_users())

    def test_user_is_deleted_with_its_token(self, server, database, mount):
        server.write(f"sys/policies/acl/{mount}", policy=f'path "{mount}/creds/app" {{ capabilities = ["read"] }}')
        token = server.write("auth/token/create", policies=[mount]).body["auth"]["client_token"]
        credentials = server.request("GET", f"{mount}/creds/app", token).data
        assert database.can_log_in(**credentials)
        server.write("auth/token/revoke", token=token)
        wait_for(lambda: credentials["username"] not in database.list_users())

    def test_concurrent_requests_get_distinct_users_which_are_deleted_with_the_mount(self, server, database, mount):
        before = database.list_users()
        with ThreadPoolExecutor(8) as pool:
            issued = list(pool.map(server.read, [f"{mount}/creds/app"] * 8))
        assert len(database.list_users() - before) == 8
        assert all(database.can_log_in(**credentials) for credentials in issued)
        server.request("DELETE", f"sys/mounts/{mount}")
        assert database.list_users() == before

    def test_user_is_deleted_after_its_role(self, server, database, mount):
        lease = server.request("GET", f"{mount}/creds/app").body
        server.request("DELETE", f"{mount}/roles/app")
        server.write("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
        assert lease["data"]["username"] not in database.list_users()

    def test_failed_creation_leaves_no_user(self, server, database, mount):
        before = database.list_users()
        server.write(
            f"{mount}/roles/app", creation_statements=[database.creation_statement, database.failing_statement]
        )
        assert server.request("GET", f"{mount}/creds/app").status >= 400
        assert database.list_users() == before

    def test_role_that_the_connection_does_not_allow_gets_no_credentials(self, server, database, mount, static_role):
        before = database.list_users()
        server.write(f"{mount}/roles/apps", db_name="one", creation_statements=database.creation_statement)
        assert "not an allowed role" in server.request("GET", f"{mount}/creds/apps").errors
        assert "not an allowed role" in server.request("POST", f"{mount}/static-roles/other", **static_role).errors
        assert database.list_users() == before
        assert database.can_log_in(static_role["username"], "initial")

    def test_password_follows_the_password_policy_of_the_connection(self, server, database, mount):
        server.write(f"sys/policies/password/{mount}", policy='length = 12\nrule "charset" { charset = "a" }')
        server.write(f"{mount}/config/one", password_policy=mount)
        assert database.can_log_in(server.read(f"{mount}/creds/app")["username"], "a" * 12)

    def test_connection_with_wrong_credentials_is_not_stored(self, server, database, mount):
        fields = {name: "wrong" if value == database.root[1] else value for name, value in database.connection.items()}
        assert server.request("POST", f"{mount}/config/two", **fields).status == 400
        assert server.read(f"{mount}/config", "LIST")["keys"] == ["one"]

    def test_connection_works_after_a_reset_and_is_read_without_its_password(self, server, database, mount):
        server.write(f"{mount}/reset/one")
        assert database.can_log_in(**server.read(f"{mount}/creds/app"))
        assert "password" not in server.read(f"{mount}/config/one")["connection_details"]

    def test_static_password_is_rotated_on_creation_and_on_demand(self, server, database, mount, static_role):
        server.write(f"{mount}/static-roles/fixed", **static_role)
        first = server.read(f"{mount}/static-creds/fixed")["password"]
        assert database.can_log_in(static_role["username"], first)
        server.write(f"{mount}/rotate-role/fixed")
        second = server.read(f"{mount}/static-creds/fixed")["password"]
        server.request("DELETE", f"{mount}/static-roles/fixed")
        logins = [database.can_log_in(static_role["username"], password) for password in ("initial", first, second)]
        assert logins == [False, False, True]

    def test_static_password_is_rotated_after_its_period(self, server, database, mount, static_role):
        server.write(f"{mount}/static-roles/fixed", **static_role | {"rotation_period": "5s"})
        first = server.read(f"{mount}/static-creds/fixed")["password"]
        wait_for(lambda: server.read(f"{mount}/static-creds/fixed")["password"] != first)
        assert not database.can_log_in(static_role["username"], first)

    def test_static_role_of_a_missing_user_is_not_stored(self, server, mount, static_role):
        path = f"{mount}/static-roles/fixed"
        assert server.request("POST", path, **static_role | {"username": "missing"}).status >= 400
        assert server.request("GET", path).status == 404

    def test_root_password_is_rotated_if_the_connection_has_a_username(self, server, database, mount):
        lease = server.request("GET", f"{mount}/creds/app").body
        response = server.request("POST", f"{mount}/rotate-root/one")
        if "username" in database.connection:
            assert (response.status, database.can_log_in(*database.root)) == (204, False)
        else:
            assert "no username in configuration" in response.errors
        assert database.can_log_in(**server.read(f"{mount}/creds/app"))
        server.write("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
        assert lease["data"]["username"] not in database.list_users()
