"""A revocation ends the leases of a deleted role's token, even while a write that detaches them is in flight."""

import asyncio
from contextvars import Context

import pytest
from support.harness.clusters.restores import running_restoring_node
from support.harness.due_work import revoke_all_due
from support.harness.namespaces import Accounts

from strongroom_node.core.mounts.deletions import DeletionService
from strongroom_node.expiration.ended_tokens import remove_tokens

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("route", ["token", "accessor", "prefix"])
async def test_revocation_waits_for_the_removal_that_it_has_seen(tmp_path, monkeypatch, route):
    accounts = Accounts()
    monkeypatch.setattr(DeletionService, "schedule_removal", lambda *_: None)
    async with running_restoring_node(tmp_path, "", accounts.install) as node:
        await node.write("sys/mounts/accounts", type="accounts")
        await node.write("sys/policies/acl/app", policy='path "accounts/*" { capabilities = ["read"] }')
        await node.write("auth/token/roles/a", allowed_policies="app", orphan=True)
        auth = (await node.write("auth/token/create/a")).auth
        await node.request("read", "accounts/creds", token=auth.client_token)
        tokens = node.core.components.tokens
        entry = tokens.lookup(auth.client_token)
        await node.delete("auth/token/roles/a")
        revoke = tokens.revoke
        removals = []

        async def revoke_after_removal_starts(*keys):
            monkeypatch.setattr(tokens, "revoke", revoke)
            removals.append(asyncio.create_task(remove_tokens(tokens, [entry]), context=Context(), eager_start=True))
            await revoke(*keys)

        monkeypatch.setattr(tokens, "revoke", revoke_after_removal_starts)
        if route == "token":
            await node.write("auth/token/revoke", body={"token": auth.client_token})
        elif route == "accessor":
            await node.write("auth/token/revoke-accessor", accessor=auth.accessor)
        else:
            await node.write("sys/leases/revoke-prefix/auth/token/create/a")
        (removal,) = removals
        await removal
        await revoke_all_due(node.core.components.expiration)
        assert not accounts.existing
