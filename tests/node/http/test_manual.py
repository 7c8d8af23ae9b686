"""Serving the manual's site beside the web UI."""

import gzip
import runpy
import shutil

import pytest
from support.harness.edge import edge, message

from strongroom_node.http import manual, ui

FILES = {
    "index.html": b"first",
    "a/b.html": b"page",
    "search.json": b"{}",
    "search.json.gz": gzip.compress(b"{}"),
    "notes.txt": b"no",
}


@pytest.fixture
def site(tmp_path, monkeypatch):
    """The directory in which the server looks for the site."""
    monkeypatch.setattr(manual, "DIRECTORY", tmp_path / "site")
    ui.load_assets.cache_clear()
    yield tmp_path / "site"
    ui.load_assets.cache_clear()


@pytest.fixture
def built_site(site):
    (site / "a").mkdir(parents=True)
    for name, content in FILES.items():
        (site / name).write_bytes(content)
    return site


async def test_manual_is_served_with_a_csp_sandbox_and_declared_in_a_meta_tag_of_the_ui(built_site):
    async with edge(ui=True) as node:
        client = await node.connect()
        assert b'<meta name="manual">' in (await client.get("/ui/")).body
        assert (await client.get("/ui/manual"))["Location"] == "/ui/manual/"
        assert (await client.get("/ui/manual/")).body == b"first"
        response = await client.get("/ui/manual/a/b.html?q=1")
        assert (response.body, response["Content-Type"]) == (b"page", "text/html; charset=utf-8")
        policy = response["Content-Security-Policy"]
        assert policy.startswith("sandbox ")
        assert "allow-same-origin" not in policy
        assert "default-src 'none'; script-src 'self';" in policy
        assert response["X-Content-Type-Options"] == "nosniff"
        assert (await client.request(message("POST", "/ui/manual/", body=b"{}"))).status == 404


async def test_custom_content_security_policy_of_a_listener_does_not_remove_the_sandbox(built_site):
    custom = "connect-src https://example.com"
    async with edge(ui=True, custom_headers={"default": {"Content-Security-Policy": custom}}) as node:
        client = await node.connect()
        headers = (await client.get("/ui/manual/")).headers
        policies = [value for name, value in headers if name == "Content-Security-Policy"]
        assert policies == [custom, manual.CONTENT_SECURITY_POLICY]
        assert (await client.get("/ui/"))["Content-Security-Policy"] == custom


@pytest.mark.parametrize(("accepted", "name"), [("gzip", "search.json.gz"), ("gzip;q=0", "search.json")])
async def test_compressed_copy_is_served_if_the_client_accepts_it(built_site, accepted, name):
    async with edge(ui=True) as node:
        request = message("GET", "/ui/manual/search.json", f"Accept-Encoding: {accepted}")
        response = await (await node.connect()).request(request)
        assert (response.body, "Content-Encoding" in response) == (FILES[name], name.endswith(".gz"))


async def test_only_web_assets_inside_the_manual_directory_are_served(built_site):
    outside = built_site.with_name("outside.html")
    outside.write_text("private")
    names = ("../outside.html", "a/../../outside.html", "%2e%2e/outside.html", outside, "a", "a/", "notes.txt")
    async with edge(ui=True) as node:
        client = await node.connect()
        assert {(await client.get(f"/ui/manual/{name}")).status for name in names} == {404}
        assert (await client.get("/ui/manualindex.html")).status == 404
        (built_site / "a/b.html").unlink()
        assert (await client.get("/ui/manual/a/b.html")).status == 404


async def test_manual_is_not_served_with_the_ui_disabled(built_site):
    async with edge() as node:
        assert (await (await node.connect()).get("/ui/manual/")).status == 404


async def test_installation_without_the_manual_returns_404_and_hides_the_ui_link(site):
    async with edge(ui=True) as node:
        client = await node.connect()
        assert b'name="manual"' not in (await client.get("/ui/")).body
        response = await client.get("/ui/manual/")
        assert (response.status, "deploy-files" in response.errors[0]) == (404, True)


def test_installed_package_ignores_a_manual_built_outside_the_package(tmp_path):
    (tmp_path / "build/site").mkdir(parents=True)
    (tmp_path / "build/site/index.html").touch()
    (tmp_path / "target/strongroom_node/http").mkdir(parents=True)
    installed_module = runpy.run_path(shutil.copy(manual.__file__, tmp_path / "target/strongroom_node/http"))
    assert installed_module["find_directory"]() is None
