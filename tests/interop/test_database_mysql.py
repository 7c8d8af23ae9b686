"""The MariaDB suite of the database engine, on MySQL 9."""

# ruff: noqa: F401, F403, F405 -- pytest collects the imported tests again, with this module's fixtures

from collections.abc import Iterator

import pymysql
import pytest
from node.engines.database.conftest import creation_waits
from node.engines.database.test_mysql import *
from support.servers.databases.mysql import MySQL, running_mysql

pytestmark = pytest.mark.interop

del test_root_dynamic_and_static_users_may_have_ed25519_passwords  # noqa: F821 -- only MariaDB has that plugin


@pytest.fixture(scope="module")
def mariadb() -> Iterator[MySQL]:
    with running_mysql() as server:
        yield server


async def test_login_is_disabled_for_a_view_definer_that_cannot_be_dropped(node, mariadb, limited_admin):
    creation = CREATE + "GRANT CREATE VIEW ON app.* TO '{{name}}'@'%'"
    await node.request("update", "database/roles/app", creation_statements=creation)
    lease = await node.request("read", "database/creds/app")
    account = lease.data["username"], lease.data["password"]
    fetch_rows(mariadb, "CREATE VIEW app.mine AS SELECT 1", *account)
    revocation = {"lease_id": lease.secret.lease_id, "sync": True}
    assert "definer" in str(await node.expect_error("update", "sys/leases/revoke", **revocation))
    with pytest.raises(pymysql.OperationalError, match="locked"):
        fetch_rows(mariadb, "SELECT 1", *account)
    fetch_rows(mariadb, "DROP VIEW app.mine")
    await node.request("update", "sys/leases/revoke", **revocation)
    assert list_dynamic_users(mariadb) == []


async def test_a_rotation_resumes_although_password_history_forbids_reuse(node, mariadb, monkeypatch):
    fetch_rows(mariadb, "CREATE USER app@'%' IDENTIFIED BY 'first' PASSWORD HISTORY 5")
    await node.request("update", "database/static-roles/static", db_name="my", username="app", rotation_period="1h")

    async def stop(*_arguments):
        raise ConnectionError

    with monkeypatch.context() as patched:
        patched.setattr("strongroom_node.engines.database.password_rotation.PasswordRotation.log_in", stop)
        with pytest.raises(ConnectionError):
            await node.request("update", "database/rotate-role/static")
    await node.request("update", "database/rotate-role/static")
    data = (await node.request("read", "database/static-creds/static")).data
    assert fetch_rows(mariadb, "SELECT 1", "app", data["password"]) == ((1,),)
    fetch_rows(mariadb, "DROP USER app@'%'")


async def test_root_user_with_require_ssl_can_manage_users(node, mariadb, limited_admin):
    fetch_rows(mariadb, "ALTER USER maker@'%' REQUIRE SSL")
    assert "Error 1045" in str(await node.expect_error("update", "database/config/my"))
    await node.request("update", "database/config/my", connection_url=f"tcp({mariadb.address})/?tls=skip-verify")
    await node.request("update", "database/rotate-root/my")
    lease = await node.request("read", "database/creds/app")
    await node.request("update", "sys/leases/revoke", lease_id=lease.secret.lease_id, sync=True)
    assert list_dynamic_users(mariadb) == []
