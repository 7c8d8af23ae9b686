"""The pages say what happens to the cloud copies of a secret, and follow the status of its deliveries."""

import pytest
from playwright.sync_api import expect
from support.fakes.sync_clouds import running_stores_for_servers
from support.harness.clients.browser import API, unique
from support.servers.server import running_dev

DESTINATION = "sys/sync/destinations/azure-kv/shop"


@pytest.fixture(scope="module")
def clouds(browser):
    with running_stores_for_servers(["azure-kv"]) as (environment, stores), running_dev(environment) as server:
        api = API(server.address, server.token)
        api.write(DESTINATION, **stores["azure-kv"].settings)
        yield api, stores["azure-kv"].cloud


@pytest.fixture
def api(clouds):
    return clouds[0]


@pytest.fixture
def mount(api):
    """A mount whose secret `db` is synced, and whose secret `local` is not."""
    path = api.mount("kv-v2")
    api.write_many([f"{path}/data/db", f"{path}/data/local"], data={"password": unique("p")})
    api.write(f"{DESTINATION}/associations/set", mount=path, secret_name="db")
    return path


def test_developer_is_told_of_the_copies_before_every_kind_of_deletion_and_a_move(open_tab, api, mount):
    capabilities = '["create", "read", "update", "delete", "list"]'
    paths = (f"{mount}/*", "sys/move")
    tab = open_tab(api.address)
    tab.log_in(api.create_token("".join(f'path "{path}" {{ capabilities = {capabilities} }}\n' for path in paths)))
    dialog = tab.page.get_by_role("dialog")

    def expect_warning(button):
        tab.click(button)
        expect(dialog).to_contain_text(f"Sync also deletes the cloud copies of {mount}/db,")
        tab.click("Cancel")

    for route, button in {
        f"{mount}/db": "Delete",
        f"{mount}/db?view=history": "Destroy version 1",
        f"{mount}/db?view=metadata": "Delete all versions",
    }.items():
        tab.go(route)
        expect_warning(button)
    tab.go(f"{mount}/")
    tab.page.get_by_label("Select all").check()
    expect_warning("Delete")
    tab.click("Move")
    tab.page.get_by_label("Destination folder").fill(f"{mount}/new/")
    tab.click("Show plan")
    expect(dialog).to_contain_text("delete the cloud copies of 1 secret. It does not follow a move: to have copies")
    tab.click("Cancel")
    tab.go(f"{mount}/local")
    tab.click("Delete")
    tab.expect_status("Deleted version 1")


def test_operator_without_access_to_the_secrets_is_told_of_the_copies_before_disabling_a_mount(open_tab, api, mount):
    tab = open_tab(api.address)
    paths = (f"sys/mounts/{mount}*", f"{mount}/config")
    token = api.create_token("".join(f'path "{path}" {{ capabilities = ["read", "delete"] }}\n' for path in paths))
    tab.log_in(token, f"sys/mounts/{mount}/tune")
    tab.click("Disable")
    expect(tab.page.get_by_role("dialog")).to_contain_text("also deletes the cloud copies")


def test_deletion_needs_a_confirmation_if_the_lookup_of_the_copies_fails(open_tab, api, mount):
    tab = open_tab(api.address)
    tab.log_in(api.token, f"{mount}/db")
    tab.allow("status of 503")
    tab.page.route("**/v1/sys/trash?*", lambda route: route.fulfill(status=503, json={"errors": ["no leader"]}))
    tab.click("Delete")
    expect(tab.page.get_by_role("dialog")).to_contain_text("also deletes the cloud copies of any synced secret")


def test_open_pages_show_a_failed_delivery_without_a_reload(open_tab, clouds, api, mount):
    tabs = [open_tab(api.address) for _ in range(3)]
    for tab, route in zip(tabs, (DESTINATION, "sys/sync/destinations/", f"{mount}/db?view=sync"), strict=True):
        tab.log_in(api.token, route)
        expect(tab.page.locator("main .badge.ok").first).to_be_visible()
    clouds[1].is_down = True
    try:
        api.write(f"{mount}/data/db", data={"password": "new"})
        for tab in tabs:
            expect(tab.page.locator("main .badge.danger").first).to_contain_text("failed", ignore_case=True)
            tab.expect_text("Status as of")
    finally:
        clouds[1].is_down = False
