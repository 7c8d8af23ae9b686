"""The Leases page shows a revocation that fails, with the server's error."""

from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.harness.clients.ui_commands import run_command


def test_revocation_that_the_database_rejects_appears_with_its_error(tab, api, postgres, tmp_path):
    mount = api.mount("database")
    role = unique("app")
    api.write(
        f"{mount}/config/main",
        plugin_name="postgresql-database-plugin",
        connection_url=postgres.url,
        allowed_roles="*",
    )
    statements = {"creation_statements": 'CREATE ROLE "{{name}}"', "revocation_statements": "DROP TABLE not_there"}
    api.write(f"{mount}/roles/app", db_name="main", **statements)
    api.write(f"sys/policies/acl/{role}", policy=f'path "{mount}/creds/app" {{ capabilities = ["read"] }}')
    api.write(f"auth/token/roles/{role}", allowed_policies=[role])
    token = api.write(f"auth/token/create/{role}", policies=[role], ttl="1h")["auth"]["client_token"]
    API(api.address, token).read(f"{mount}/creds/app")
    tab.go("sys/leases/owners/")
    tab.click(f"auth/token/ role {role}")
    tab.click("Revoke all")
    tab.page.get_by_label("to confirm").fill(role)
    tab.click("Revoke all")
    row = tab.page.get_by_role("row").filter(has_text="1 revocation failing")
    row.get_by_role("link").click()
    expect(tab.page.get_by_role("row").filter(has_text="Revocation failing")).to_contain_text("not_there")
    owner_id = tab.page.url.rpartition("/")[2]
    assert "not_there" in run_command(api, tmp_path, f"strongroom lease owners {owner_id} 2>&1", api.token)
    api.write(f"sys/leases/revoke-force/{mount}")
    tab.expect_text("All of them have expired or were revoked")
