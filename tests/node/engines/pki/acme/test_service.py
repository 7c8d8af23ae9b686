"""The role that an ACME directory issues with."""

import pytest

from strongroom_node.engines.pki.acme.records import load_acme_config
from strongroom_node.engines.pki.acme.service import resolve_directory_role
from strongroom_node.sdk.request import Operation, Request


@pytest.mark.parametrize(("role_max_ttl", "expected"), [("0", 3600), ("2h", 3600), ("30m", 1800)])
async def test_acme_max_ttl_caps_the_role_max_ttl(ca_mount, role_max_ttl, expected):
    await ca_mount.request("update", "roles/web", {"max_ttl": role_max_ttl})
    await ca_mount.request("update", "config/acme", {"max_ttl": "1h"})
    config = load_acme_config(ca_mount.engine)
    assert (await ca_mount.body("read", "config/acme"))["max_ttl"] == 3600
    for name in ("web", ""):
        request = Request(Operation.UPDATE, "pki/acme/new-order", fields={"role": name} if name else {})
        _, role, _ = resolve_directory_role(request, ca_mount.engine, config)
        assert role.max_ttl == (expected if name else 3600)
