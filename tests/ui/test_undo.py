"""One keystroke undoes a change, unless the data has changed again."""

import itertools
from dataclasses import dataclass, field

import pytest
from support.harness.clients.browser import limit_cases, unique

OLD_POLICY, NEW_POLICY = (f'path "{path}" {{ capabilities = ["read"] }}' for path in ("old", "new"))


@dataclass(frozen=True)
class Change:
    """In all texts, `@` stands for the name of a new mount of type `kind`."""

    kind: str
    path: str
    """The API path that the change affects, and whose data must be restored."""
    initial: dict | None
    route: str
    steps: list[str | tuple[str, str]]
    """Buttons to click, and fields to fill."""
    concurrent: dict = field(default_factory=dict)
    ends_on_list: bool = False


EDIT_SECRET = [("Value 1", "2"), "Review changes", "Save"]
V1, V3 = {"data": {"a": "1"}}, {"data": {"a": "3"}}
CHANGES = {
    "new version": Change("kv-v2", "@/data/a", V1, "@/a?view=edit", EDIT_SECRET, V3),
    "new secret": Change("kv-v2", "@/data/a", None, "@/a?view=edit", [("Key 1", "a"), "Create"], V3),
    "deleted version": Change("kv-v2", "@/data/a", V1, "@/a", ["Delete"], V3),
    "secret metadata": Change(
        "kv-v2", "@/metadata/a", {"max_versions": 3}, "@/a?view=metadata", [("Custom metadata", "a=b"), "Save"]
    ),
    "unversioned secret": Change("kv-v1", "@/a", {"a": "1"}, "@/a?view=edit", EDIT_SECRET, {"a": "3"}),
    "deleted unversioned secret": Change(
        "kv-v1", "@/a", {"a": "1"}, "@/a", ["Delete", ("to confirm", "a"), "Delete"], ends_on_list=True
    ),
    "policy": Change(
        "kv-v1",
        "sys/policies/acl/@",
        {"policy": OLD_POLICY},
        "sys/policies/acl/@?view=edit",
        [("Rules", NEW_POLICY), "Review changes", "Save"],
        {"policy": "# theirs"},
    ),
    "deleted policy": Change(
        "kv-v1",
        "sys/policies/acl/@",
        {"policy": OLD_POLICY},
        "sys/policies/acl/@",
        ["Delete", "Delete"],
        ends_on_list=True,
    ),
    "role": Change(
        "pki",
        "@/roles/a",
        {"allowed_domains": "a.example", "ou": "Ops", "require_cn": False},
        "@/roles/a?view=edit",
        [("Max TTL", "1h"), "Save"],
        {"ou": "Dev"},
    ),
    "new role": Change("pki", "@/roles/a", None, "@/roles/{name}", [("Name", "a"), "Create"]),
    "deleted role": Change("pki", "@/roles/a", {"ou": "Ops"}, "@/roles/a", ["Delete", "Delete"], ends_on_list=True),
    "user": Change(
        "kv-v1",
        "auth/userpass/users/@",
        {"password": "pw"},
        "auth/userpass/users/@?view=edit",
        [("Token policies", "a, b"), "Save"],
    ),
    "key settings": Change("transit", "@/keys/a", {}, "@/keys/a?view=edit", [("Auto rotate period", "30d"), "Save"]),
    "mount settings": Change(
        "kv-v2",
        "sys/mounts/@/tune",
        {"description": "old"},
        "sys/mounts/@/tune",
        [("Description", "new"), ("Max lease TTL", "900h"), "Save"],
        {"description": "theirs"},
    ),
}


def apply_change(tab, api, change):
    """Make the change in the UI. Return its API path, a function that reads its data, and the data before it."""
    mount = unique("undo")
    api.write(f"sys/mounts/{mount}", type=change.kind)
    path = change.path.replace("@", mount)

    def read():
        data = api.read(path)
        return data and {key: value for key, value in data.items() if key not in {"metadata", "updated_time"}}

    if change.initial is not None:
        api.write(path, **change.initial)
    before = read()
    tab.go(change.route.replace("@", mount))
    for previous, step in itertools.pairwise([None, *change.steps]):
        if step == previous:  # the confirmation has the name of the button that opens it, which may first load data
            tab.page.wait_for_selector("dialog")
        if isinstance(step, str):
            tab.click(step)
        elif step[0] == "to confirm":  # in a dialog
            tab.page.get_by_label(step[0]).fill(step[1])
        else:
            tab.fill(*step)
    tab.expect_status("Undo")
    tab.page.wait_for_selector("main[aria-busy=false] h1:focus")
    assert read() != before
    return path, read, before


@pytest.mark.parametrize("name", limit_cases(CHANGES, 5))
def test_one_keystroke_undoes_a_change(tab, api, name):
    _, read, before = apply_change(tab, api, CHANGES[name])
    if CHANGES[name].ends_on_list:
        tab.page.get_by_role("button", name="Undo").focus()
    tab.page.keyboard.press("Enter" if CHANGES[name].ends_on_list else "Control+z")
    tab.expect_status("Undone.")
    assert read() == before


def test_undo_shortcut_writes_nothing_from_a_form(tab, api):
    path, read, before = apply_change(tab, api, CHANGES["new version"])
    mount, changed, status = path.partition("/")[0], read(), tab.page.get_by_role("status")
    tab.go(f"{mount}/a?view=metadata")
    tab.fill("Custom metadata", "unsaved=1")
    tab.page.locator("h1").focus()
    for _ in range(2):  # the browser undoes the typing first
        tab.page.keyboard.press("Control+z")
        assert status.inner_text().startswith("Saved version 2")
        assert status.locator("kbd").count() == 0
    assert read() == changed
    status.get_by_role("button", name="Undo").click()
    tab.expect_status("Undone.")
    assert read() == before


@pytest.mark.parametrize(
    ("name", "route"),
    [("new version", "@/b"), ("new version", "@/"), ("new version", "@/a?view=edit"), ("deleted role", "@/roles/b")],
)
def test_offer_to_undo_ends_when_its_page_closes(tab, api, name, route):
    path, read, _ = apply_change(tab, api, CHANGES[name])
    changed = read()
    tab.go(route.replace("@", path.partition("/")[0]))
    assert not tab.page.get_by_role("status").inner_text()
    tab.page.keyboard.press("Control+z")
    assert read() == changed


def test_undo_shortcut_in_the_editor_of_a_secret_restores_a_removed_row(tab, api):
    mount = api.mount("kv-v2")
    api.write(f"{mount}/data/b", data={"x": "1", "y": "2"})
    tab.go(f"{mount}/b?view=edit")
    tab.click("Remove row 1")
    tab.page.keyboard.press("Control+z")
    assert [tab.page.get_by_label(f"Key {number}").input_value() for number in (1, 2)] == ["x", "y"]


def test_warning_and_an_offer_that_arrives_elsewhere_expire(open_tab, server):
    tab = open_tab()
    tab.page.clock.install()
    tab.log_in(server.token, "sys/policies/acl/root")
    status, show = tab.page.get_by_role("status"), "async () => {{ (await import('/ui/components/status.js')).{}; }}"
    tab.page.evaluate(show.format("announce('Failed.', 'danger')"))
    tab.page.clock.fast_forward(11_000)
    assert status.inner_text() == "Failed."
    tab.go("sys/policies/acl/default")
    tab.page.clock.fast_forward(11_000)
    assert not status.inner_text()
    tab.page.evaluate(show.format("offerUndo({ path: 'secret/a', text: 'Saved.', undo() {} })"))
    tab.page.clock.fast_forward(11_000)
    assert not status.inner_text()


@pytest.mark.parametrize("name", limit_cases((name for name in CHANGES if CHANGES[name].concurrent), 2))
def test_undo_is_rejected_after_a_concurrent_change(tab, api, name):
    path, read, _ = apply_change(tab, api, CHANGES[name])
    api.write(path, **CHANGES[name].concurrent)
    theirs = read()
    tab.allow("status of 400")
    tab.page.keyboard.press("Control+z")
    tab.expect_status("was changed in the meantime")
    assert read() == theirs
