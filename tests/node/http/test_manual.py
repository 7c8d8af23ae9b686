"""Serving the manual's site beside the web UI."""

import asyncio
import gzip
import os
import runpy
import shutil
import signal
import sys

import msgspec
import pytest
from support.harness.edge import edge, message

from strongroom_node.cli import manual_links
from strongroom_node.http import manual

pytestmark = pytest.mark.integration

FILES = {"index.html": b"first", "a/b.html": b"page", "assets/index.js": b"[]"}
COMPRESSED = {name: gzip.compress(content) for name, content in FILES.items()}
OUTPUT = b"".join(map(msgspec.msgpack.encode, COMPRESSED.items()))
RENDERER = (
    "import sys; open(sys.argv[1] + '.runs', 'a').write('.'); sys.stdout.buffer.write(open(sys.argv[1], 'rb').read())"
)


@pytest.fixture
def clock():
    return [0.0]


@pytest.fixture
def site(tmp_path, monkeypatch, clock):
    """The file that the server's renderer prints. The renderer fails while the file is missing."""
    command = (sys.executable, "-Ic", RENDERER, str(tmp_path / "site"))
    monkeypatch.setattr(manual, "MANUAL", manual.Manual(command, lambda: clock[0]))
    return tmp_path / "site"


@pytest.fixture
def built_site(site):
    site.write_bytes(OUTPUT)
    return site


def count_runs(site):
    return len(site.with_suffix(".runs").read_text())


async def test_manual_is_served_with_a_csp_sandbox(built_site):
    async with edge(ui=True) as node:
        client = await node.connect()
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


@pytest.mark.parametrize(("accepted", "files"), [("gzip", COMPRESSED), ("gzip;q=0", FILES)])
async def test_compressed_copy_is_served_if_the_client_accepts_it(built_site, accepted, files):
    async with edge(ui=True) as node:
        request = message("GET", "/ui/manual/assets/index.js", f"Accept-Encoding: {accepted}")
        response = await (await node.connect()).request(request)
        assert (response.body, "Content-Encoding" in response) == (files["assets/index.js"], files is COMPRESSED)


async def test_responses_share_one_decompressed_copy(built_site):
    first, second = [await manual.MANUAL.serve(manual.ROOT, accepts_gzip=False) for _ in range(2)]
    assert first.body is second.body


async def test_only_the_rendered_files_are_served(built_site):
    outside = built_site.with_name("outside.html")
    outside.write_text("private")
    names = ("../outside.html", "a/../../outside.html", "%2e%2e/outside.html", outside, "a", "a/", "notes.txt")
    async with edge(ui=True) as node:
        client = await node.connect()
        assert {(await client.get(f"/ui/manual/{name}")).status for name in names} == {404}
        assert (await client.get("/ui/manualindex.html")).status == 404


async def test_manual_is_not_served_with_the_ui_disabled(built_site):
    async with edge() as node:
        assert (await (await node.connect()).get("/ui/manual/")).status == 404


async def test_requests_share_one_renderer_even_if_the_first_is_cancelled(built_site):
    requests = [asyncio.create_task(manual.MANUAL.serve(manual.ROOT, accepts_gzip=False)) for _ in range(5)]
    await asyncio.sleep(0)
    requests[0].cancel()
    assert {response.body for response in await asyncio.gather(*requests[1:])} == {b"first"}
    assert (await manual.MANUAL.serve(f"{manual.ROOT}a/b.html", accepts_gzip=False)).body == b"page"
    assert count_runs(built_site) == 1


async def test_failed_rendering_is_retried_only_after_the_interval(site, clock):
    async with edge(ui=True) as node:
        client = await node.connect()
        response = await client.get("/ui/manual/")
        assert (response.status, "deploy-files" in response.errors[0]) == (503, True)
        site.write_bytes(OUTPUT)
        clock[0] += manual.RETRY_INTERVAL_SECONDS - 1
        assert ((await client.get("/ui/manual/")).status, count_runs(site)) == (503, 1)
        clock[0] += 1
        assert (await client.get("/ui/manual/")).body == b"first"


async def test_requested_page_is_served_while_the_others_are_rendered():
    program = (
        "import msgpack, os, signal, sys;"
        "os.write(1, msgpack.packb([sys.stdin.read(), b'%d' % os.getpid()])); signal.pause()"
    )
    unfinished = manual.Manual((sys.executable, "-Ic", program))
    response = await unfinished.serve(f"{manual.ROOT}a/b.html", accepts_gzip=True)
    assert response.status == 200
    os.kill(int(response.body), signal.SIGKILL)
    assert (await unfinished.serve(manual.ROOT, accepts_gzip=True)).status == 503
    assert (await unfinished.serve(f"{manual.ROOT}a/b.html", accepts_gzip=True)).status == 200


async def test_renderer_that_hangs_is_killed(monkeypatch):
    monkeypatch.setattr(manual, "RENDER_SECONDS_MAX", 0)
    hanging = manual.Manual((sys.executable, "-Ic", "import signal; signal.pause()"))
    assert (await hanging.serve(manual.ROOT, accepts_gzip=False)).status == 503


def test_installed_package_ignores_pages_outside_the_package(tmp_path):
    package = tmp_path / "target/strongroom_node"
    for directory in (tmp_path / "docs", tmp_path / "deploy", package / "cli"):
        directory.mkdir(parents=True)
    installed_module = runpy.run_path(shutil.copy(manual_links.__file__, package / "cli"))
    assert installed_module["find_manual_root"]() == package
