"""What a directory issues."""

import pytest

from strongroom_node.engines.pki.acme.records import load_acme_config
from strongroom_node.engines.pki.acme.service import resolve_directory_role
from strongroom_node.sdk.request import Operation, Request


@pytest.mark.parametrize(("of_role", "lasts"), [("0", 3600), ("2h", 3600), ("30m", 1800)])
async def test_no_certificate_lasts_longer_than_the_mount_allows_acme(authority, of_role, lasts):
    await authority.request("update", "roles/web", {"max_ttl": of_role})
    await authority.request("update", "config/acme", {"max_ttl": "1h"})
    config = load_acme_config(authority.engine)
    assert (await authority.body("read", "config/acme"))["max_ttl"] == 3600
    for name in ("web", ""):
        request = Request(Operation.UPDATE, "pki/acme/new-order", fields={"role": name} if name else {})
        _, role, _ = resolve_directory_role(request, authority.engine, config)
        assert role.max_ttl == (lasts if name else 3600)
