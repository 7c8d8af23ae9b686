"""The editor, History and Compare write only what their user changed, onto the current secret."""

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API
from support.harness.clusters.ui_cluster import running_ui_cluster

ORIGINAL = {"REDIS_URL": "old", "STRIPE_KEY": "old"}


class Secret:
    """A secret in a new mount, which a colleague reads and writes with their own token."""

    def __init__(self, api, data=ORIGINAL, kind="kv-v2"):
        self.mount = api.mount(kind)
        self.route = f"{self.mount}/app"
        self.is_versioned = kind == "kv-v2"
        self.path = f"{self.mount}/data/app" if self.is_versioned else self.route
        policy = f'path "{self.mount}/*" {{ capabilities = ["create", "read", "update", "delete"] }}'
        self.colleague = API(api.address, api.create_token(policy))
        self.write(data)

    def write(self, data):
        self.colleague.write(self.path, **({"data": data} if self.is_versioned else data))

    def read(self):
        data = self.colleague.read(self.path)
        return data["data"] if data and self.is_versioned else data

    def read_version(self):
        return self.colleague.read(self.path)["metadata"]["version"]


def start_edit(tab, secret):
    tab.go(f"{secret.route}?view=edit")
    tab.page.get_by_label("Value 1", exact=True).fill("mine")


def review(tab):
    tab.click("Review changes")
    expect(tab.page.get_by_role("dialog")).to_be_visible()
    return tab.page.get_by_role("dialog")


def save(tab, status="Saved"):
    tab.click("Save")
    tab.expect_status(status)
    tab.expect_title("app")


@pytest.mark.parametrize("kind", ["kv-v1", "kv-v2"])
def test_edit_keeps_what_a_colleague_changed_in_other_keys(tab, api, kind):
    secret = Secret(api, kind=kind)
    start_edit(tab, secret)
    secret.write(ORIGINAL | {"STRIPE_KEY": "theirs"})
    expect(review(tab).locator(".diff")).to_have_text("REDIS_URLchanged")
    secret.write(ORIGINAL | {"STRIPE_KEY": "theirs", "ADDED": "theirs"})
    save(tab)
    assert secret.read() == {"REDIS_URL": "mine", "STRIPE_KEY": "theirs", "ADDED": "theirs"}


def test_write_between_the_last_read_and_the_save_is_merged_too(tab, api):
    secret = Secret(api)
    start_edit(tab, secret)
    review(tab)

    def overtake(route):
        if route.request.method == "POST" and secret.read_version() == 1:
            secret.write(ORIGINAL | {"STRIPE_KEY": "theirs"})
        route.continue_()

    tab.allow("status of 400")
    with tab.page.route(f"**/v1/{secret.path}", overtake):
        save(tab)
    assert secret.read() == {"REDIS_URL": "mine", "STRIPE_KEY": "theirs"}


@pytest.mark.parametrize("kind", ["kv-v1", "kv-v2"])
def test_conflict_in_one_key_stops_the_save_and_is_shown_in_every_review(tab, api, kind):
    secret = Secret(api, kind=kind)
    start_edit(tab, secret)
    dialog = review(tab)
    secret.write({"REDIS_URL": "theirs", "STRIPE_KEY": "theirs"})
    tab.click("Save")
    expect(dialog).to_contain_text("Not saved")
    assert secret.read()["REDIS_URL"] == "theirs"
    tab.click("Cancel")
    expect(review(tab)).to_contain_text("Someone else also changed REDIS_URL in")
    save(tab)
    assert secret.read() == {"REDIS_URL": "mine", "STRIPE_KEY": "theirs"}


def test_deletion_during_an_edit_is_a_conflict(tab, api):
    secret = Secret(api)
    start_edit(tab, secret)
    dialog = review(tab)
    secret.colleague.send("DELETE", secret.path)
    tab.click("Save")
    expect(dialog).to_contain_text("Someone deleted the secret")
    assert secret.read() is None
    save(tab)
    assert secret.read() == ORIGINAL | {"REDIS_URL": "mine"}


def test_undo_of_a_save_does_not_revive_a_deleted_secret(tab, api):
    secret = Secret(api)
    start_edit(tab, secret)
    review(tab)
    save(tab)
    secret.colleague.send("DELETE", secret.path)
    tab.page.get_by_role("button", name="Undo").click()
    tab.expect_status("was deleted in the meantime")
    assert secret.read() is None


def test_restore_shows_the_new_diff_after_a_concurrent_write(tab, api):
    secret = Secret(api)
    secret.write(ORIGINAL | {"REDIS_URL": "second"})
    tab.go(f"{secret.route}?view=history")
    tab.click("Restore version 1")
    diff = tab.page.get_by_role("dialog").locator(".diff")
    expect(diff).to_have_text("REDIS_URLchanged")
    secret.write(ORIGINAL | {"ADDED": "theirs"})
    tab.click("Restore")
    expect(diff).to_have_text("ADDEDremoved")
    assert secret.read_version() == 3
    tab.click("Restore")
    tab.expect_status("Saved version 4")
    assert secret.read() == ORIGINAL


def test_metadata_form_keeps_the_labels_and_settings_of_a_colleague(tab, api):
    secret = Secret(api)
    path = f"{secret.mount}/metadata/app"
    tab.go(f"{secret.route}?view=metadata")
    tab.fill("Custom metadata", "owner=me")
    secret.colleague.write(path, custom_metadata={"owner": "them", "tier": "1"}, max_versions=3)
    tab.click("Save")
    expect(tab.page.get_by_role("alert")).to_contain_text('"owner":"them"')
    tab.click("Overwrite with my value")
    tab.expect_status("Saved the metadata")
    metadata = api.read(path)
    assert (metadata["custom_metadata"], metadata["max_versions"]) == ({"owner": "me", "tier": "1"}, 3)


def test_editor_keeps_carriage_returns_trims_a_typed_key_and_writes_no_equal_version(tab, api):
    secret = Secret(api, {"a ": "x\r\ny\r\n", "b": "x\r\ny"})
    tab.go(f"{secret.route}?view=edit")
    review(tab)
    save(tab, "already has these values")
    assert secret.read_version() == 1
    tab.go(f"{secret.route}?view=edit")
    tab.page.get_by_label("Value 1", exact=True).focus()
    tab.page.keyboard.press("Control+Home")
    tab.page.keyboard.type("12\n")
    tab.page.get_by_label("Value 2", exact=True).fill("new\nvalue")
    tab.click("Add key")
    tab.page.get_by_label("Key 3").fill("API_KEY ")
    review(tab)
    save(tab)
    assert secret.read() == {"a ": "12\r\nx\r\ny\r\n", "b": "new\nvalue", "API_KEY": ""}


def test_enter_in_the_path_field_creates_no_empty_secret(tab, api):
    mount = api.mount("kv-v2")
    tab.go(f"{mount}/?view=edit")
    tab.fill("Path", "app")
    tab.page.keyboard.press("Enter")
    tab.expect_text("Add at least one key.")
    assert api.read(f"{mount}/metadata/app") is None
    tab.go(f"{mount}/")


def test_compare_copies_the_current_value_and_stops_if_that_changes_again(tab, api):
    mount = api.mount("kv-v2")
    api.write(f"{mount}/data/staging", data={"key": "old"})
    api.write(f"{mount}/data/prod", data={"key": "prod"})
    tab.go(f"{mount}/?view=compare")
    api.write(f"{mount}/data/staging", data={"key": "rotated"})
    tab.click("Copy key to prod")
    dialog = tab.page.get_by_role("dialog")
    expect(dialog).to_be_visible()
    tab.click("Reveal values")
    expect(dialog.locator(".diff pre")).to_have_text(["prod", "rotated"])
    api.write(f"{mount}/data/staging", data={"key": "rotated again"})
    tab.click("Copy")
    expect(dialog).to_contain_text("Not saved")
    tab.click("Copy")
    tab.expect_text("1 equal")
    assert api.read(f"{mount}/data/prod")["data"] == {"key": "rotated again"}


@pytest.mark.parametrize("action", ["Add", "Copy"])
def test_compare_fills_in_all_missing_keys_as_one_version(tab, api, action):
    mount, data = api.mount("kv-v2"), {f"key{number}": f"value{number}" for number in range(9)}
    api.write(f"{mount}/data/staging", data=data)
    api.write(f"{mount}/data/prod", data={"own": "1"})
    tab.go(f"{mount}/?view=compare")
    tab.click(f"{action} key3 to prod")
    dialog = tab.page.get_by_role("dialog")
    if action == "Copy":
        expect(dialog.locator(".diff")).to_have_text("key3added")
        dialog.get_by_label("All", exact=True).check()
    else:
        for key, value in data.items():
            dialog.get_by_label(key, exact=True).fill(value)
    tab.click(action)
    tab.expect_text("9 equal")
    stored = api.read(f"{mount}/data/prod")
    assert (stored["data"], stored["metadata"]["version"]) == (data | {"own": "1"}, 2)


def test_edit_is_merged_with_a_change_from_after_a_failover(open_tab, tmp_path):
    with running_ui_cluster(tmp_path) as cluster:
        standby = cluster.standbys()[0]
        secret = Secret(API(standby.address, cluster.token))
        tab = open_tab(standby.address)
        tab.allow("status of 50")
        tab.log_in(cluster.token)
        start_edit(tab, secret)
        review(tab)
        cluster.kill(cluster.leader())
        theirs = {"data": ORIGINAL | {"STRIPE_KEY": "theirs"}}
        cluster.wait(lambda: secret.colleague.send("POST", secret.path, theirs)[0] == 200, "a write after the failover")
        save(tab)
        assert secret.read() == {"REDIS_URL": "mine", "STRIPE_KEY": "theirs"}
        tab.page.context.close()


@pytest.mark.parametrize("theirs", [{"REDIS_URL": "theirs"}, {}])
def test_conflict_on_one_key_can_keep_their_change_and_save_the_other_keys(tab, api, theirs):
    secret = Secret(api)
    start_edit(tab, secret)
    tab.page.get_by_label("Value 2", exact=True).fill("mine too")
    secret.write({**theirs, "STRIPE_KEY": "old"})
    review(tab).get_by_label("Keep their change of REDIS_URL").check()
    save(tab)
    assert secret.read() == {**theirs, "STRIPE_KEY": "mine too"}


@pytest.mark.parametrize("is_moved", [True, False])
def test_edit_of_a_secret_that_was_moved_or_removed_creates_a_new_one_only_on_request(tab, api, is_moved):
    secret = Secret(api)
    start_edit(tab, secret)
    dialog = review(tab)
    if is_moved:
        api.write("sys/move", **{"from": secret.route, "to": f"{secret.route}-new"})
    else:
        api.send("DELETE", f"{secret.mount}/metadata/app")
    tab.click("Save")
    expect(dialog).to_contain_text("Someone moved this secret")
    tab.click("Save")
    expect(dialog.get_by_label("Create a new secret at this path")).to_be_focused()
    assert secret.read() is None
    dialog.get_by_label("Create a new secret at this path").check()
    save(tab)
    assert secret.read()["REDIS_URL"] == "mine"


def test_new_secret_at_the_path_of_a_deleted_one_names_the_deletion(tab, api):
    secret = Secret(api)
    api.send("DELETE", secret.path)
    tab.allow("status of 400")
    tab.go(f"{secret.mount}/?view=edit")
    tab.fill("Path", "app")
    tab.page.get_by_label("Key 1", exact=True).fill("a")
    tab.click("Create")
    expect(tab.page.get_by_role("alert")).to_contain_text("A deleted secret still has this path")
