"""Actions on a folder's selection, the trash, files and share links."""

import json
import subprocess
from datetime import UTC, datetime

import yaml
from playwright.sync_api import expect
from support.harness.clients.browser import unique

HOSTILE_VALUES = {
    "A": "$(touch injected) `touch injected` ${HOME}",
    "B": "'; touch injected; '$(touch injected)`touch injected`",
    "C": '" \\',
    "D": "x\ntouch injected\nINJECTED=1\r",
    "E": "~ # é\u2028\x85",
}
FORMAT = """async ([extension, text]) => {
  const { FORMATS, parseSecret } = await import("/ui/pages/kv/formats/index.js");
  const file = FORMATS.find((format) => format.extension === extension).format(JSON.parse(text));
  return [file, JSON.stringify(parseSecret(file).data)];
}"""


def export(tab, extension, data):
    """Return the file for `data`, after checking that it imports as the same data."""
    text, imported = tab.page.evaluate(FORMAT, [extension, json.dumps(data)])
    assert json.loads(imported) == data
    return text


def select(tab, *names):
    for name in names:
        tab.page.get_by_label(f"Select {name}", exact=True).check()


def test_an_exported_dotenv_file_runs_no_command_and_adds_no_variable(tab, tmp_path):
    text = export(tab, "env", HOSTILE_VALUES)
    assert [line.partition("=")[0] for line in text.split("\n")] == [*HOSTILE_VALUES, ""]
    (tmp_path / "file").write_text(text)
    script = r""". ./file; printf '%s\0' "$A" "$B" "$C" "$E" """
    output = subprocess.run(["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    assert output.split("\0")[:-1] == [HOSTILE_VALUES[key] for key in "ABCE"]
    assert not (tmp_path / "injected").exists()


def test_exported_yaml_round_trips_through_pyyaml(tab):
    data = {**HOSTILE_VALUES, "on": "no", "1": "0x1F", "a: b\n#": "!!python/none", "nested": {"n": [1, None, True]}}
    assert yaml.safe_load(export(tab, "yaml", data)) == data


def test_pasting_a_file_and_generating_a_value_leave_other_keys_unchanged(tab, api):
    mount, policy = api.mount("kv-v2"), unique("digits")
    api.write(f"sys/policies/password/{policy}", policy='length = 9\nrule "charset" { charset = "0123456789" }')
    api.write(f"{mount}/data/app", data={"a": "old", "pool": 10, "pin": ""})
    tab.go(f"{mount}/app?view=edit")
    tab.click("Generate for row 3")
    tab.page.get_by_role("combobox", name="Password policy").fill(policy)
    tab.page.get_by_role("option", name=policy).click()
    tab.click("Generate")
    tab.click("Add key")
    tab.page.get_by_label("Key 4").evaluate(
        """(input) => {
          const clipboardData = new DataTransfer();
          clipboardData.setData("text/plain", "a=new\\npool=10");
          input.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
        }"""
    )
    tab.expect_text("1 changed (a), 1 unchanged")
    for name in ("Review changes", "Save"):
        tab.click(name)
    tab.expect_status("Saved version 2")
    data = api.read(f"{mount}/data/app")["data"]
    assert data == {"a": "new", "pool": 10, "pin": data["pin"]}
    assert (len(data["pin"]), data["pin"].isdigit()) == (9, True)


def test_selected_secrets_are_moved_only_after_the_plan_is_confirmed(tab, api):
    mount, policy = api.mount("kv-v2"), unique("reader")
    api.write_many([f"{mount}/data/{name}" for name in ("a", "sub/b", "c")], data={"k": "v"})
    api.write(f"sys/policies/acl/{policy}", policy=f'path "{mount}/data/a" {{ capabilities = ["read"] }}')
    tab.go(f"{mount}/")
    expect(tab.page.locator("main tbody tr").first).to_contain_text("token")  # the author
    select(tab, "a", "sub/")
    tab.click("Move")
    tab.page.get_by_label("Destination folder").fill(f"{mount}/new")

    def report_synced_secret(route):
        body = route.fetch().json()
        route.fulfill(json=body | {"data": body["data"] | {"unsynced": 1}})

    with tab.page.route("**/v1/sys/move", report_synced_secret):
        tab.click("Show plan")
        expect(tab.page.get_by_role("dialog")).to_contain_text("Sync will delete the cloud copies of 2 secrets")
    expect(tab.page.get_by_role("dialog")).to_contain_text(f"“{policy}” will no longer be able to read 1 secret")
    assert api.read(f"{mount}/data/a")
    tab.click("Move")
    tab.expect_status("Moved 2 secrets")
    assert [name for name in ("a", "c", "new/a", "new/sub/b") if not api.read(f"{mount}/data/{name}")] == ["a"]


def test_deleted_secrets_are_restored_from_the_trash_and_by_a_point_in_time_rollback(tab, api):
    mount = api.mount("kv-v2")
    api.write_many([f"{mount}/data/{name}" for name in ("a", "sub/b")], data={"k": "v"})
    created = datetime.now(UTC).timestamp()
    tab.page.wait_for_function("(time) => Date.now() > time", arg=(int(created) + 1) * 1000)
    tab.go(f"{mount}/")
    select(tab, "a", "sub/")
    tab.click("Delete")
    expect(tab.page.get_by_role("dialog")).to_contain_text(f"{mount}/sub/b")
    api.write(f"{mount}/data/a", data={"k": "after the plan"})
    tab.click("Delete")
    tab.expect_status("Deleted 1 secret.")
    assert api.read(f"{mount}/data/a")["data"] == {"k": "after the plan"}
    assert api.read(f"{mount}/data/sub/b") is None

    tab.go(f"{mount}/?view=trash")
    tab.click("Undelete sub/b")
    tab.expect_text("No secret's latest version is deleted")
    assert api.read(f"{mount}/data/sub/b")

    tab.go(f"{mount}/")
    select(tab, "a")
    tab.click("Return to a time")
    local_time = datetime.fromtimestamp(int(created) + 1, UTC).astimezone().strftime("%Y-%m-%dT%H:%M:%S")
    tab.page.get_by_label("Time", exact=True).fill(local_time.removesuffix(":00"))
    for name in ("Show plan", "Apply"):
        tab.click(name)
    tab.expect_status("Returned 1 secret")
    assert api.read(f"{mount}/data/a")["data"] == {"k": "v"}


def test_share_link_works_in_a_namespace_and_unwraps_only_shared_values(tab, open_tab, api):
    name = unique("team")
    api.write(f"sys/namespaces/{name}")
    api.write(f"{name}/sys/policies/acl/none", policy="# nothing")
    tab.switch_token(api.write(f"{name}/auth/token/create", policies=["none"])["auth"]["client_token"])
    tab.go(f"sys/wrapping/wrap?namespace={name}")
    tab.fill("Value", "typed-value")
    for control in ("Create and copy link", "Reveal link"):
        tab.click(control)
    url = tab.page.inner_text("main pre")
    headers = {"X-Vault-Token": api.token, "X-Vault-Wrap-TTL": "1m"}
    login = tab.page.request.post(f"{api.address}/v1/auth/token/create", headers=headers).json()["wrap_info"]["token"]

    recipient = open_tab()
    recipient.page.goto(f"{api.address}/ui/vault/share#?token={login}")
    recipient.expect_text("does not have a shared value")
    recipient.page.goto(url)
    for control in ("Open the secret", "Reveal value"):
        recipient.click(control)
    recipient.expect_text("typed-value")
