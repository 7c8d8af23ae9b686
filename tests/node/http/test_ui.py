"""Serving the web UI: its files, its headers, and what changes when it is disabled."""

import base64
import gzip
import hashlib
import re

import pytest
from support.harness.edge import edge, message
from support.harness.manual import PROJECT
from support.harness.node import running_node

from strongroom_node.auth import registry as auth_methods
from strongroom_node.engines import registry as engines
from strongroom_node.http import ui
from strongroom_node.http.settings import CORSSettings

FILES = sorted(path for path in ui.DIRECTORY.rglob("*") if path.is_file() and path.suffix != ".ts")
MODULES = [f"/ui/{path.relative_to(ui.DIRECTORY)}" for path in FILES if path.suffix == ".js"]
LOGIN_BYTES_MAX = 80_000
PAGE_BYTES_MAX = 150_000
KV_ROUTER = ui.DIRECTORY.resolve() / "pages/kv/index.js"  # loads one of its pages
MISSING = ["/ui/absent.js", "/ui/app.css", "/ui/../version.py", "/ui/%2e%2e/version.py", "/ui/vault/../../v1/sys/init"]
SHOWN_URLS = {
    "pages/connect/ci_providers.js": (
        '"https://token.actions.githubusercontent.com"',
        "https://HOST/_services/token.",
        '"https://gitlab.com"',
    ),
    "pages/connect/kubernetes.js": ("https://kubernetes.default.svc.",),
    "pages/mfa/terminal.js": ("`http://127.0.0.1:${port}/passkey/callback`",),
    "pages/connect/oidc.js": ('"http://localhost:8250/oidc/callback"', '"https://login.example.com/realms/staff"'),
}
"""Defaults and examples of a guide's fields. The browser shows them and never fetches them. Each may appear once.

The only URL that is requested is the CLI's listener for a passkey.
"""


def read_without_shown_urls(path):
    text = path.read_text()
    for url in SHOWN_URLS.get(str(path.relative_to(ui.DIRECTORY)), ()):
        assert text.count(url) == 1, url
        text = text.replace(url, "")
    return text


async def test_every_response_has_the_security_headers():
    async with edge(ui=True) as node:
        client = await node.connect()
        style = re.search(rb"<style>(.+)</style>", (await client.get("/ui/")).body, re.DOTALL)[1]
        policy = (
            f"default-src 'none'; script-src 'self'; style-src 'sha256-{base64.b64encode(hashlib.sha256(style).digest()).decode()}'; "
            "img-src 'self' data:; connect-src 'self'; form-action 'none'; frame-ancestors 'none'; base-uri 'none'; "
            "require-trusted-types-for 'script'; trusted-types 'none'"
        )
        for path in ["/ui/", *MODULES, *MISSING]:
            response = await client.get(path)
            assert response.status == (404 if path in MISSING else 200), path
            assert response["Content-Security-Policy"] == policy
            assert (response["X-Content-Type-Options"], response["Referrer-Policy"]) == ("nosniff", "no-referrer")
            assert response["Cache-Control"] == "no-store"


async def test_only_the_passkey_page_may_submit_a_form_and_only_to_loopback():
    async with edge(ui=True) as node:
        client = await node.connect()
        strict = (await client.get("/ui/"))["Content-Security-Policy"]
        relaxed = strict.replace("form-action 'none';", "form-action http://127.0.0.1:*;")
        assert (await client.get("/ui/vault/passkey"))["Content-Security-Policy"] == relaxed != strict
        assert (await client.get("/ui/vault/passkey/"))["Content-Security-Policy"] == strict


def test_no_ui_file_parses_html_evaluates_code_sets_a_cookie_or_references_another_host():
    forbidden = re.compile(
        r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\b|new Function"
        r"|indexedDB|document\.cookie|console\.|https?://(?!www\.w3\.org/2000/svg)\w"
    )
    assert not {path.name: match[0] for path in FILES if (match := forbidden.search(read_without_shown_urls(path)))}


def test_only_one_module_uses_web_storage():
    assert [path.name for path in FILES if re.search(r"\b(local|session)Storage", path.read_text())] == ["storage.js"]


@pytest.mark.parametrize("is_disabled", [True, False])
async def test_the_page_declares_whether_session_storage_is_disabled(is_disabled):
    async with edge(ui=True, disable_ui_session_storage=is_disabled) as node:
        page = (await (await node.connect()).get("/ui/")).body
        assert (b'<meta name="disable-session-storage">' in page) == is_disabled


def read_manual_table(name):
    table = re.search(rf"const {name} = \{{(.*?)\}};", (ui.DIRECTORY / "manual.js").read_text(), re.DOTALL)[1]
    return dict(re.findall(r'"?([\w/-]+)"?: "(.+?)"', table))


def test_every_page_and_mount_type_links_to_a_page_of_the_manual():
    by_page = read_manual_table("BY_PAGE")
    by_mount = read_manual_table("BY_MOUNT")
    page_ids = re.findall(r'\bid: "(.+?)"', (ui.DIRECTORY / "pages/registry.js").read_text())
    assert set(by_page) == set(page_ids), "update BY_PAGE in ui/manual.js"
    assert set(by_mount) >= {
        *engines.BUILTIN,
        *engines.LEGACY_TYPES,
        *(f"auth/{name}" for name in auth_methods.BUILTIN),
    }
    for target in {*by_page.values(), *by_mount.values()} - {"reference/api/sys"}:  # only the site has the API pages
        name, _, anchor = target.partition("#")
        text = (PROJECT / "docs" / f"{re.sub('index$', 'README', name)}.md").read_text()
        headings = re.findall(r"(?m)^#+ (.+)", text.lower())
        assert anchor in {"", *(re.sub(r"[^\w -]", "", heading).replace(" ", "-") for heading in headings)}, target


def collect_imports(module, *, has_dynamic=False, loaded=frozenset()):
    """Return the files that a browser fetches for a module, excluding those that it has `loaded`."""
    files, pending = set(), [module]
    while pending:
        if (path := pending.pop()) not in files | loaded:
            files.add(path)
            if path.name not in {"registry.js", "connections.js"}:  # their dynamic imports are the other pages
                is_dynamic = has_dynamic and path != KV_ROUTER
                pattern = r'(?:from |import\()"(\.[^"]+)"' if is_dynamic else r'from "(\.[^"]+)"'
                pending += [(path.parent / name).resolve() for name in re.findall(pattern, path.read_text())]
    return files


def measure_gzipped(files):
    return sum(len(gzip.compress(path.read_bytes())) for path in files)


def test_ui_login_and_each_page_stay_within_their_gzipped_size_limits():
    root = ui.DIRECTORY.resolve()
    login = collect_imports(root / "app.js") | {root / "index.html", *root.rglob("*.css")}
    assert measure_gzipped(login) <= LOGIN_BYTES_MAX
    shell = collect_imports(root / "shell.js", has_dynamic=True, loaded=login)
    counted = login | shell
    for path in (root / "pages").rglob("*.js"):
        page = collect_imports(path, has_dynamic=True, loaded=login)
        if path.parent == KV_ROUTER.parent:
            page |= collect_imports(KV_ROUTER, loaded=login)
        assert measure_gzipped(shell | page) <= PAGE_BYTES_MAX, path
        counted |= page
    assert counted == {path.resolve() for path in FILES}


@pytest.mark.parametrize(
    ("accepted", "is_compressed"), [("br, gzip", True), ("gzip;q=0.5", True), ("gzip; q=0", False)]
)
async def test_files_are_compressed_if_the_client_accepts_it(accepted, is_compressed):
    async with edge(ui=True) as node:
        client = await node.connect()
        response = await client.request(message("GET", "/ui/app.js", f"Accept-Encoding: {accepted}"))
        assert ("Content-Encoding" in response) == is_compressed
        body = gzip.decompress(response.body) if is_compressed else response.body
        assert body == (ui.DIRECTORY / "app.js").read_bytes()


async def test_root_path_and_vault_ui_urls_lead_to_the_ui():
    async with edge(ui=True) as node:
        client = await node.connect()
        page = (await client.get("/ui/")).body
        for path in ("/", "/ui"):
            response = await client.get(path)
            assert (response.status, response["Location"]) == (307, "/ui/")
        for path in ("auth/oidc/oidc/callback?code=1", "identity/oidc/provider/a/authorize", "secrets/kv/show/a.js"):
            assert (await client.get(f"/ui/vault/{path}")).body == page
        assert (await client.request(message("POST", "/", body=b"{}"))).status == 404
        assert (await client.get("/v1")).json == (await client.get("/uix")).json == {"errors": []}


@pytest.mark.parametrize("settings", [{}, {"ui": True, "metrics_only": True}])
async def test_a_disabled_ui_is_not_found_and_not_loaded(settings):
    ui.load_assets.cache_clear()
    async with edge(**settings) as node:
        client = await node.connect()
        assert {(await client.get(path)).status for path in ("/", "/ui/", "/ui/app.js", "/ui/vault/auth")} == {404}
    assert ui.load_assets.cache_info().currsize == 0


async def test_custom_headers_apply_to_the_ui_while_unsealed():
    async with edge(ui=True) as node:
        node.core.settings.maps["ui-headers"] = {"X-UI": ["a", "b"], "Content-Length": ["9"]}
        client = await node.connect()
        assert (await client.get("/ui/"))["X-UI"] == "a, b"
        assert "X-UI" not in await client.get("/v1/a")
        node.core.barrier.is_sealed = True
        response = await client.get("/ui/")
        assert (response.status, "X-UI" in response) == (200, False)


async def test_custom_content_security_policy_is_added_to_the_built_in_one():
    async with running_node() as real, edge(real.core, ui=True) as node:
        await real.request("update", "sys/config/ui/headers/content-security-policy", values=["img-src 'none'"])
        client = await node.connect()
        assert (await client.get("/ui/"))["Content-Security-Policy"].endswith("trusted-types 'none', img-src 'none'")


async def test_cors_does_not_reject_the_requests_of_the_ui_itself():
    async with edge(ui=True, cors=CORSSettings(("https://portal.example",))) as node:
        client = await node.connect()
        for site, status in (("same-origin", 200), ("cross-site", 403)):
            request = message("GET", "/v1/a", "Origin: https://vault.example", f"Sec-Fetch-Site: {site}")
            assert (await client.request(request)).status == status


async def test_cors_compares_origin_with_host_only_if_the_sec_fetch_site_header_is_absent():
    async with edge(ui=True, cors=CORSSettings(("https://portal.example",))) as node:
        client = await node.connect()
        for site, status in ((b"", 200), (b"Sec-Fetch-Site: cross-site\r\n", 403)):
            request = b"GET /v1/a HTTP/1.1\r\nHost: vault.example\r\nOrigin: http://vault.example\r\n%b\r\n" % site
            assert (await client.request(request)).status == status


async def test_prefer_header_turns_a_404_into_a_200():
    async with running_node() as real, edge(real.core) as node:
        client = await node.connect()
        token, prefer = "X-Vault-Token: root", "Prefer: wait=1, not-found=200"
        assert (await client.request(message("GET", "/v1/cubbyhole/a", token))).status == 404
        response = await client.request(message("GET", "/v1/cubbyhole/a", token, prefer))
        assert (response.status, response["Preference-Applied"], response.errors) == (200, "not-found=200", [])
        denied = await client.request(message("GET", "/v1/cubbyhole/a", prefer))
        assert (denied.status, "Preference-Applied" in denied) == (403, False)
