"""Import, compare and share secrets."""

import urllib.request

from playwright.sync_api import expect
from support.harness.clients.browser import API, unique

DOTENV = (
    "\ufeff# The shop\r\n"
    "export HOST=db.internal # primary\r\n"
    "\r\n"
    "PASSWORD='p#ss $word \\n'\r\n"
    'GREETING = "it\'s \\"é\\" \\$5"\r\n'
    "PORT=05432\r\n"
    "EMPTY=\r\n"
    'KEY="-----BEGIN-----\r\n# no comment\r\nA=b\r\n-----END-----"\r\n'
)
VARIABLES = {
    "HOST": "db.internal",
    "PASSWORD": "p#ss $word \\n",
    "GREETING": 'it\'s "é" $5',
    "PORT": "05432",
    "EMPTY": "",
    "KEY": "-----BEGIN-----\n# no comment\nA=b\n-----END-----",
}
MARKUP = "<img src=x onerror=alert(1)>"


def open_mount(user, mount):
    user.page.locator("section", has_text="Secrets engines").get_by_role("link").filter(has_text=mount).click()
    user.clicks += 1
    user.tab.expect_title(mount)


def import_file(user, path):
    with user.page.expect_file_chooser() as chooser:
        user.click("Import a file")
    chooser.value.set_files(path)


def create_author(api, mount):
    """Return a token that may use only this mount, which its home page therefore shows."""
    return api.create_token(f'path "{mount}/*" {{ capabilities = ["create", "read", "update", "list"] }}')


def test_dotenv_file_is_imported_and_reimporting_its_export_changes_nothing(open_user, job_api, tmp_path):
    mount, file = job_api.mount("kv-v2"), tmp_path / ".env"
    file.write_bytes(DOTENV.encode())
    user = open_user(create_author(job_api, mount))
    with user.clicking_at_most(4):
        open_mount(user, mount)
        user.click("Create secret")
        user.type("Path", "shop")
        import_file(user, file)
        user.tab.expect_text("6 new")
        user.click("Create")
    user.tab.expect_title("shop")
    assert job_api.read(f"{mount}/data/shop")["data"] == VARIABLES

    user.click("Download")
    with user.page.expect_download() as download:
        user.click(".env")
    user.click("Edit")
    import_file(user, download.value.path())
    user.tab.expect_text(": 6 unchanged.")
    user.click("Review changes")
    expect(user.page.get_by_role("dialog")).to_contain_text("No differences.")


def test_key_is_copied_between_environments_without_changing_the_other_keys(open_user, job_api):
    mount = job_api.mount("kv-v2")
    others = '"n":1.10,"id":12345678901234567891,"pem":"x\\r\\n","__proto__":{"a":1E3}'

    def send(method, body=None):
        url = f"{job_api.address}/v1/{mount}/data/prod/db"
        request = urllib.request.Request(url, body, {"X-Vault-Token": job_api.token}, method=method)
        with urllib.request.urlopen(request) as response:
            return response.read().decode()

    send("POST", f'{{"data":{{{others}}}}}'.encode())
    for name in ("dev", "staging"):
        job_api.write(f"{mount}/data/{name}/db", data={MARKUP: f"{name}-value"})
    user = open_user(create_author(job_api, mount))
    with user.clicking_at_most(5):
        open_mount(user, mount)
        user.click("Compare")
        user.tab.expect_text(MARKUP)
        assert "staging-value" not in user.page.content()
        user.click(f"Copy {MARKUP} of db to prod")
        user.click("Copy")
    user.tab.expect_status("Saved version 2")
    assert f'{{{others},"{MARKUP}":"staging-value"}}' in send("GET")
    expect(user.page.get_by_role("row").filter(has_text=MARKUP)).to_contain_text("Different")


def test_missing_keys_get_typed_and_generated_values_without_a_copy_of_production(open_user, job_api):
    mount = job_api.mount("kv-v2")
    job_api.write(f"{mount}/data/prod/db", data={"password": "prod-value", "port": 5432, "token": "prod-value"})
    job_api.write(f"{mount}/data/dev/other", data={"a": "1"})
    user = open_user(create_author(job_api, mount), bypass_csp=True)
    dialog = user.page.get_by_role("dialog")
    with user.clicking_at_most(4):
        open_mount(user, mount)
        user.click("Compare")
        user.tab.expect_text("4 missing somewhere")
        user.tab.check_accessibility()
        user.click("Add password of db to dev")
        expect(dialog.get_by_label("password", exact=True)).to_be_focused()
        user.page.keyboard.type("pa$$ word#1")
        user.tab.check_accessibility()
        user.click("Add")
    user.tab.expect_text("3 missing somewhere")

    user.click("Add port of db to dev")
    dialog.get_by_label("port", exact=True).fill("five")
    user.click("Add")
    expect(dialog).to_contain_text("must be valid JSON")
    dialog.get_by_label("port", exact=True).fill("5433")
    user.click("Add")
    user.tab.expect_text("2 missing somewhere")

    user.click("Add token of db to dev")
    user.click("Generate token")
    user.click("Add")
    user.tab.expect_text("1 missing somewhere")
    data = job_api.read(f"{mount}/data/dev/db")["data"]
    assert len(data.pop("token")) == 32
    assert data == {"password": "pa$$ word#1", "port": 5433}
    assert "prod-value" not in user.page.content()


def test_typed_value_does_not_overwrite_a_concurrent_change(open_user, job_api):
    mount = job_api.mount("kv-v2")
    job_api.write(f"{mount}/data/prod", data={"a": "1", "b": "2"})
    job_api.write(f"{mount}/data/dev", data={"a": "1"})
    user = open_user(create_author(job_api, mount))
    user.tab.allow("status of 400")
    user.tab.go(f"{mount}/?view=compare")
    job_api.write(f"{mount}/data/dev", data={"b": "earlier"})
    user.click("Add b to dev")
    dialog = user.page.get_by_role("dialog")
    dialog.get_by_label("b", exact=True).fill("typed")
    expect(dialog).to_contain_text("Someone else also changed b")
    job_api.write(f"{mount}/data/dev", data={"b": "later"})
    user.click("Add")
    expect(dialog).to_contain_text("Not saved")
    assert job_api.read(f"{mount}/data/dev")["data"] == {"b": "later"}


def test_share_link_reveals_a_secret_once_without_a_login(open_user, job_api):
    mount, value = job_api.mount("kv-v2"), unique("shared")
    job_api.write(f"{mount}/data/wifi", data={MARKUP: value})
    user = open_user(create_author(job_api, mount), permissions=["clipboard-read"])
    with user.clicking_at_most(3):
        open_mount(user, mount)
        user.click("Share wifi")
        user.click("Create and copy link")
    expect(user.page.get_by_role("dialog")).to_contain_text("in your clipboard")
    url = user.page.evaluate("navigator.clipboard.readText()")
    token = url.partition("#?token=")[2]
    with urllib.request.urlopen(url) as response:
        assert response.status == 200

    recipient, urls = open_user(None), []
    recipient.page.on("request", lambda request: urls.append(request.url))
    recipient.page.goto(url)
    expect(recipient.page.get_by_role("button", name="Open the secret")).to_be_visible()
    recipient.page.reload()  # the first visit was a link preview that runs scripts
    recipient.click("Open the secret")
    recipient.click(f"Reveal {MARKUP}")
    recipient.tab.expect_text(value)
    assert token not in f"{urls} {recipient.page.url}"
    assert recipient.page.evaluate("localStorage.length + sessionStorage.length") == 0
    assert API(job_api.address, token).send("POST", "sys/wrapping/unwrap")[0] == 400

    user.tab.allow("status of 400")
    user.page.goto(url)
    user.tab.expect_text("was already opened")


def test_download_names_a_reserved_key_and_the_editor_a_repeated_one(open_user, job_api):
    mount = job_api.mount("kv-v2")
    user = open_user(create_author(job_api, mount))
    open_mount(user, mount)
    user.click("Create secret")
    user.type("Path", "shop")
    user.click("Edit as JSON")
    user.page.locator("#json").fill('{"a": "1", "a": "2"}')
    user.click("Create")
    user.tab.expect_text("The key “a” appears twice.")
    user.page.locator("#json").fill('{"LD_PRELOAD": "x", "LD_SDK_KEY": "y"}')
    user.click("Create")
    user.tab.expect_title("shop")
    user.click("Download")
    expect(user.page.get_by_role("dialog")).to_contain_text("check their values: LD_PRELOAD.")
