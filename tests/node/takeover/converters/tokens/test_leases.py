"""The leases of secrets keep their IDs, times and owners."""

import pytest
from support.harness.node import START
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over
from support.takeover.tokens import SECOND, build_batch_token, format_time, put_lease, put_token

from strongroom_node.expiration.owners import ANCESTOR_TOKEN_ORIGIN
from strongroom_node.lease_index.lease import encode_lease

pytestmark = pytest.mark.integration

USER = {"secret_type": "creds", "username": "ann", "db_name": "main", "role": "app"}


def put_user(namespace, token="", **fields):
    return put_lease(namespace, "db/creds/app", USER, token, **fields)


async def test_lease_keeps_its_timestamps_and_expires_early_only_if_its_token_is_invalid(tmp_path):
    storage = SourceStorage()
    storage.mount("db/", "database")
    token = put_token(storage)
    owned = put_user(storage, token, data={"password": "hunter2"}, last_renewal_time=format_time(-5))
    unowned = put_user(storage, "hvs.unknown")
    ended = [put_user(storage, put_token(storage, **fields)) for fields in ({"num_uses": -1}, {"inline_policy": "a"})]
    irrevocable = put_user(storage, token, expires_in=-9, revokeErr="connection refused")
    async with taken_over(storage, tmp_path, hold=True) as node:
        leases = node.core.components.leases
        lease = leases.get(owned)
        assert (lease.issue_time, lease.last_renewal, lease.expire_time) == (START - 60, START - 5, START + 3600)
        assert (lease.ttl, lease.renewable, lease.system) == (3660, True, "main")
        assert b"hunter2" not in encode_lease(lease)
        assert [leases.get(lease_id).expire_time for lease_id in ended] == [START, START]
        assert [(lease.id, lease.error) for lease in leases.list_irrevocable()] == [(irrevocable, "connection refused")]
        await node.request("update", "auth/token/revoke-self", token)
        assert (leases.get(owned).expire_time, leases.get(unowned).expire_time) == (START, START + 3600)
    assert node.report["due"]["expired_leases"] == {"db/": 3}


async def test_lease_in_a_namespace_is_scheduled_to_expire_and_is_revoked_with_its_token_from_an_ancestor(
    tmp_path,
):
    storage = SourceStorage()
    tenant = storage.namespace("tenant")
    tenant.mount("db/", "database")
    token = put_token(storage)
    batch_token = build_batch_token(storage, {3: put_token(storage, parent=token), 10: 600 * SECOND})
    lease_ids = [put_user(tenant, token), put_user(tenant, batch_token)]
    unreadable = put_user(tenant, build_batch_token(SourceStorage()))
    put_user(tenant, put_token(storage.namespace("sibling")))
    async with taken_over(storage, tmp_path, hold=True) as node:
        leases = node.core.namespaces.open(tenant.id).components.leases
        lease = leases.get(lease_ids[1])
        assert (lease.expire_time, lease.expiry_limit, lease.batch_token_origin) == (
            START + 600,
            START + 600,
            ANCESTOR_TOKEN_ORIGIN,
        )
        assert leases.get(unreadable).expiry_limit == START + 3600
        assert node.core.namespaces.ledger.get(tenant.id).leases_due <= START + 600
        await node.request("update", "auth/token/revoke-self", token)
        assert [leases.get(lease_id).expire_time for lease_id in lease_ids] == [START, START]
    assert list(list_reasons(node.report)) == ["tenant/sys/leases/lookup/db/"]


def test_omitted_mount_has_one_report_entry_that_counts_its_leases_and_tokens(tmp_path):
    storage = SourceStorage()
    storage.mount("alicloud/", "alicloud")
    storage.mount("auth/oci/", "oci")
    storage.mount("kv/", "kv")
    for path in ("alicloud/creds/a", "alicloud/creds/b", "kv/a", "unmounted/a"):
        put_lease(storage, path, {"secret_type": "token"})
    put_token(storage, "auth/oci/login/a")
    put_token(storage, "auth/oci/login/a", expires_in=-1)
    put_token(storage, "auth/oci/login/a", policies=["response-wrapping"])
    report = plan(storage, tmp_path)
    lost = "(leases that will not be revoked: 1)"
    assert list_reasons(report) == {
        "auth/oci/": "the type oci is not supported (tokens that stop working: 1)",
        "alicloud/": "the type alicloud is not supported (leases that will not be revoked: 2)",
        "sys/leases/lookup/": f"its mount does not exist {lost}",
        "sys/leases/lookup/kv/": f"leases of this mount type are not supported {lost}",
    }
    assert report["items"]["tokens"] == 1
