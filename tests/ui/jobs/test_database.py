"""From an empty mount to credentials that log in to PostgreSQL, through an account that is no superuser."""

from contextlib import closing

import psycopg2
import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import unique

SCHEMA = 'shop "<b>'
QUOTED_SCHEMA = '"shop ""<b>"'


def execute(url, statement):
    with closing(psycopg2.connect(url)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement)
        return cursor.description and cursor.fetchall()


@pytest.fixture
def account(postgres):
    """A user with CREATEROLE, which owns a table in a schema with a hostile name."""
    name = unique("account").replace("-", "_")
    execute(
        postgres.url,
        f"""CREATE ROLE {name} LOGIN CREATEROLE PASSWORD 'p@ss/word';
        CREATE SCHEMA {QUOTED_SCHEMA} AUTHORIZATION {name} CREATE TABLE orders (id serial, item text)""",
    )
    yield name
    execute(postgres.url, f"DROP SCHEMA {QUOTED_SCHEMA} CASCADE; DROP ROLE {name}")


def reveal_connection_string(user):
    user.click("Reveal connection string")
    return user.page.locator("main pre[translate=no]").inner_text()


def revoke(user, url):
    user.click("Revoke")
    user.click("Revoke")
    user.tab.expect_status("Revoked")
    with pytest.raises(psycopg2.OperationalError):
        execute(url, "SELECT 1")


def test_role_presets_create_users_with_exactly_the_described_privileges(open_user, job_api, postgres, account):
    mount = job_api.mount("database")
    user = open_user(job_api.token)
    user.tab.allow("status of 400")
    select, insert = (
        f"SELECT item FROM {QUOTED_SCHEMA}.orders",
        f"INSERT INTO {QUOTED_SCHEMA}.orders (item) VALUES ('a')",
    )
    with user.clicking_at_most(12):
        user.click("All engines")
        user.click(f"{mount}/", within=user.page.locator("main"))
        values = {"Connection name": "shop", "Host": "127.0.0.1", "Port": str(postgres.port), "Database": "app"}
        for label, text in {**values, "Username": account, "Password": "wrong"}.items():
            user.type(label, text)
        user.choose("Encryption", "No encryption")
        user.click("Test and save")
        user.tab.expect_text("The connection was not saved")
        user.type("Password", "p@ss/word")
        user.click("Test and save")
        user.type("Role name", "reporting")
        user.type("Schema", SCHEMA)
        user.click("Create role")
        expect(user.page.get_by_role("status")).to_have_text("Created reporting.")
        user.tab.expect_title("Credentials for reporting")
        assert job_api.send("LIST", f"sys/leases/lookup/{mount}")[0] == 404
        user.click("Generate credentials")
        url = reveal_connection_string(user)
    assert execute(url, select) == []
    with pytest.raises(psycopg2.errors.InsufficientPrivilege):
        execute(url, insert)
    user.click("Renew")
    user.tab.expect_status("Renewed for 60 minutes")
    expect(user.page.get_by_role("timer")).to_contain_text("59m")
    revoke(user, url)

    user.click(f"{mount}/", within=user.page.locator("main"))
    user.click("Create role")
    user.type("Role name", "orders")
    user.type("Schema", SCHEMA)
    user.choose("Access", "Read and write")
    user.click("Create role")
    user.click("Generate credentials")
    url = reveal_connection_string(user)
    execute(url, insert)
    assert execute(url, select) == [("a",)]
    revoke(user, url)
    assert job_api.read(f"{mount}/config/shop")["allowed_roles"] == ["reporting", "orders"]
    assert job_api.send("DELETE", f"sys/mounts/{mount}")[0] == 204
