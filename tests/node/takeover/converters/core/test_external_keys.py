"""The conversion of OpenBao's external keys, from records."""

import pytest
from support.takeover.storage import SourceStorage, list_reasons, taken_over

pytestmark = pytest.mark.integration

PREFIX = "sys/external-keys/"
PKCS11 = {"plugin": "pkcs11", "values": {"lib": "vendor", "slot": 1, "pin": "s3cret"}}


async def test_supported_configs_are_converted_with_the_grants_of_existing_mounts(tmp_path):
    storage = SourceStorage()
    storage.mount("app/", "transit")
    storage.put(f"{PREFIX}configs/hsm", PKCS11)
    storage.put(f"{PREFIX}keys/hsm/ca", {"values": {"label": "ca"}, "grants": {"app/": {}, "later/": {}}})
    storage.put(f"{PREFIX}keys/hsm/odd", {"values": {"unknown": 1}, "grants": None})
    storage.put(f"{PREFIX}configs/other", {"plugin": "securosys", "values": {}})
    storage.put(f"{PREFIX}keys/other/k", {"values": {}, "grants": None})
    storage.put(f"{PREFIX}configs/newer", {"plugin": "transit", "values": {"token": "t", "unknown": 1}})
    storage.namespace("t").put(f"{PREFIX}configs/hsm", PKCS11)
    async with taken_over(storage, tmp_path) as node:
        assert (await node.request("list", f"{PREFIX}configs")).data == {"keys": ["hsm"]}
        assert (await node.request("read", f"{PREFIX}configs/hsm")).data["pin"] == "(redacted)"
        grants = await node.request("list", f"{PREFIX}configs/hsm/keys/ca/grants")
        assert (grants.data, bool(grants.warnings)) == ({"keys": ["app/"]}, False)
    omitted = {f"{PREFIX}configs/{name}" for name in ("hsm/keys/odd", "other", "other/keys/", "newer")}
    assert set(list_reasons(node.report)) == omitted | {f"t/{PREFIX}configs/hsm"}
    assert {f"{PREFIX}configs/hsm", f"{PREFIX}configs/hsm/keys/ca"} <= set(list_reasons(node.report, "changed"))
