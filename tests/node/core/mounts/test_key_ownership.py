"""The table of the `key_ownership` plugin is complete, and the plugin notices a false `OWN_OBJECTS`."""

from dataclasses import replace

import pytest
from support.harness.clients.scim import register_provider
from support.harness.namespaces import EVERYTHING, create_namespaces, create_token
from support.harness.routes import list_declarations
from support.pytest_plugins.key_ownership import OWNERS, claims_own_objects, describe_violation, find_owner
from support.pytest_plugins.request_observer import record_requests
from support.samples.rules import deny

from strongroom_node.sdk.errors import PolicyDenied
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.request import Operation


async def test_every_write_that_claims_its_own_objects_has_an_owner(node):
    owners = {
        route.mount.path + path.pattern: find_owner(route.mount.path + path.pattern)
        for route, path in await list_declarations(node)
        for operation in path.handlers.keys() & {Operation.UPDATE, Operation.PATCH, Operation.DELETE}
        if claims_own_objects(path, operation)
    }
    assert [name for name, owner in owners.items() if owner is None] == [], "add their key prefixes to OWNERS"
    assert set(owners.values()) == set(OWNERS)
    assert all(owner.reason for owner in OWNERS if owner.shared)


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_scim_client_that_claims_its_own_objects_is_a_violation(node, prefix):
    await create_namespaces(node, "team")
    with record_requests() as requests:
        await register_provider(node, None, prefix=prefix)
    observed = requests[-1]
    observed.request.declaration = replace(observed.request.declaration, reaches=Reach.OWN_OBJECTS)
    assert "claims its own objects, but wrote identity/" in describe_violation(observed)


async def test_write_to_the_exclusive_keys_of_another_route_is_a_violation(node):
    with record_requests() as requests:
        await node.request("update", "sys/sync/config", disabled=True)
        await node.request("update", "secret/data/a", data={"k": "v"})
    assert "another route" in describe_violation(replace(requests[1], handler_keys=requests[0].handler_keys))


@pytest.mark.parametrize(
    ("operation", "path", "denied"),
    [
        ("list", "sys/usage/namespace", "sys/namespaces/*"),
        ("list", "sys/quotas/namespace", "sys/namespaces/*"),
        ("update", "identity/mfa/method/totp/admin-verify", "identity/mfa/method/totp/admin-generate"),
    ],
)
async def test_route_that_uses_the_records_of_another_honors_its_deny(node, operation, path, denied):
    token = await create_token(node, "", EVERYTHING + deny(denied))
    assert isinstance(await node.expect_error(operation, path, token), PolicyDenied)
