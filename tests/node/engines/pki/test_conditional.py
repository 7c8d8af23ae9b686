"""Conditional requests for CA certificates and CRLs, with `If-Modified-Since`."""

from support.harness.node import running_node

from strongroom_node.engines.pki import conditional
from strongroom_node.engines.pki.conditional import STABLE_AFTER_SECONDS

ROOT = {"common_name": "R", "key_type": "ec", "ttl": "700h"}


async def test_unchanged_ca_certificate_or_crl_returns_304_for_if_modified_since():
    async with running_node() as node:

        async def fetch(path, since=""):
            headers = {"If-Modified-Since": since} if since else {}
            response = await node.request("read", f"pki/{path}", "", headers=headers)
            return response.raw.status, response.headers.get("Last-Modified", "")

        await node.request("update", "sys/mounts/pki", type="pki")
        await node.request("update", "pki/root/generate/internal", **ROOT)
        await node.request("update", "pki/roles/r", allow_any_name=True, key_type="ec", ttl="24h")
        files = ("ca", "ca/pem", "ca_chain", "issuer/default/der", "crl", "crl/pem", "issuer/default/crl/der")
        for path in files:
            assert await fetch(path) == (200, ""), "it may change again in this second"
        node.time += STABLE_AFTER_SECONDS
        times = {path: (await fetch(path))[1] for path in files}
        for path, time in times.items():
            assert await fetch(path, time) == (304, time)
            assert await fetch(path, "Thu, 01 Jan 1970 00:00:00 GMT") == (200, time)
            assert await fetch(path, "yesterday") == (200, time)
        issued = await node.request("update", "pki/issue/r", common_name="a.test")
        await node.request("update", "pki/revoke", serial_number=issued.data["serial_number"])
        assert await fetch("crl", times["crl"]) == (200, "")
        assert await fetch("ca", times["ca"]) == (304, times["ca"])


async def test_last_modified_cache_is_bounded(ca_mount, monkeypatch):
    monkeypatch.setattr(conditional, "CACHE_ENTRIES_MAX", 2)
    for path in ("ca", "ca/pem", "crl", "crl/pem"):
        assert (await ca_mount.request("read", path)).raw.status == 200
        assert len(ca_mount.engine.file_versions) <= 2
