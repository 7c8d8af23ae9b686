"""The Leases page shows a revocation that fails, with the server's error."""

from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.harness.clients.ui_commands import run_command
from support.servers.databases.postgres import running_postgres


def test_revocation_while_the_database_is_down_appears_with_its_error(tab, api, tmp_path):
    mount = api.mount("database")
    role = unique("app")
    api.write(f"sys/policies/acl/{role}", policy=f'path "{mount}/creds/app" {{ capabilities = ["read"] }}')
    api.write(f"auth/token/roles/{role}", allowed_policies=[role])
    token = api.write(f"auth/token/create/{role}", policies=[role], ttl="1h")["auth"]["client_token"]
    with running_postgres() as postgres:
        config = {"plugin_name": "postgresql-database-plugin", "connection_url": postgres.url, "allowed_roles": "*"}
        api.write(f"{mount}/config/main", **config)
        api.write(f"{mount}/roles/app", db_name="main", creation_statements='CREATE ROLE "{{name}}"')
        API(api.address, token).read(f"{mount}/creds/app")
    tab.go("sys/leases/owners/")
    tab.click(f"auth/token/ role {role}")
    tab.click("Revoke all")
    tab.page.get_by_label("to confirm").fill(role)
    tab.click("Revoke all")
    row = tab.page.get_by_role("row").filter(has_text="1 revocation failing")
    row.get_by_role("link").click()
    tab.expect_text("Revocation failing")
    owner_id = tab.page.url.rpartition("/")[2]
    [error] = filter(None, (lease["revocation_error"] for lease in api.read(f"sys/leases/owners/{owner_id}")["leases"]))
    tab.expect_text(error)
    command = f"strongroom lease owners -format=table {owner_id} 2>&1"
    assert f"1 lease fails: {error}" in run_command(api, tmp_path, command, api.token)
    api.write(f"sys/leases/revoke-force/{mount}")
    expect(tab.page.get_by_text("Revocation failing")).to_have_count(0)
