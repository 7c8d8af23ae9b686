"""A login does not skip MFA because of a change while it reads the enforcements."""

import pytest
from support.harness.node import running_node
from support.samples.crowds import APPROLE, TOTP, create_ids

from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.sdk.errors import PermissionDenied, Unavailable

ENFORCEMENT = "identity/mfa/login-enforcement/e"


@pytest.fixture
async def node():
    async with running_node() as node:
        for path, body in APPROLE:
            await node.request("update", path, "root", body)
        yield node


@pytest.fixture
async def entity_id(node):
    entity_id = (await log_in(node)).entity_id
    await enforce_through_new_group(node, entity_id)
    return entity_id


async def log_in(node):
    return (await node.request("update", "auth/approle/login", "", role_id="model")).auth


async def enforce_through_new_group(node, entity_id):
    method_ids = await create_ids(node, "identity/mfa/method/totp", 1, TOTP, "method_id")
    group_ids = await create_ids(node, "identity/group", 1, {"member_entity_ids": [entity_id]})
    await node.request("update", ENFORCEMENT, mfa_method_ids=method_ids, identity_group_ids=group_ids)


def interrupt_scans(monkeypatch, changes):
    """Apply one of the changes before each scan finishes."""
    scan_enforcements = MFAStore.scan_enforcements

    async def scan_and_change(store, *, select):
        scan = await scan_enforcements(store, select=select)
        if changes:
            await changes.pop()()
        return scan

    monkeypatch.setattr(MFAStore, "scan_enforcements", scan_and_change)


async def test_login_requires_mfa_if_the_enforcement_moves_to_a_new_group_of_the_entity(node, entity_id, monkeypatch):
    interrupt_scans(monkeypatch, [lambda: enforce_through_new_group(node, entity_id)])
    auth = await log_in(node)
    assert not auth.client_token
    assert list(auth.mfa_requirement["mfa_constraints"]) == ["e"]


async def test_login_fails_if_the_groups_keep_changing(node, entity_id, monkeypatch):
    interrupt_scans(monkeypatch, [lambda: enforce_through_new_group(node, entity_id)] * 100)
    with pytest.raises(Unavailable):
        await log_in(node)


@pytest.mark.parametrize(("operation", "body"), [("delete", {}), ("update", {"disabled": True})])
async def test_login_is_denied_if_the_entity_is_deleted_or_disabled(node, entity_id, monkeypatch, operation, body):
    interrupt_scans(monkeypatch, [lambda: node.request(operation, f"identity/entity/id/{entity_id}", "root", body)])
    with pytest.raises(PermissionDenied):
        await log_in(node)
