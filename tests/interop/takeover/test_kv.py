"""KV secrets, mount settings and policies survive a takeover."""

import re

import pytest
from support.takeover.estates import estate
from support.takeover.servers import retry

pytestmark = pytest.mark.interop


@estate
def secrets(source):
    source.post(
        "sys/mounts/kv1", type="kv", description="old", config={"max_lease_ttl": "2h", "default_lease_ttl": "1h"}
    )
    source.post("kv1/a/b", number=10**30)
    source.post("sys/policies/acl/kv-reader", policy='path "kv1/*" { capabilities = ["read"] }')
    source.post("sys/mounts/kv2", type="kv-v2")
    retry(lambda: source.post("kv2/config", max_versions=3, delete_version_after="100h") is not None)
    for number in range(1, 6):
        retry(lambda: source.post("kv2/data/a/b", data={"number": number}))
    source.post("kv2/metadata/a/b", custom_metadata={"owner": "me"}, cas_required=True)
    source.post("kv2/destroy/a/b", versions=[3])
    source.post("kv2/delete/a/b", versions=[4])
    paths = ("kv1/a/b", "sys/mounts/kv1/tune", "sys/policies/acl/kv-reader", "kv2/config", "kv2/data/a/b")
    return {path: source.get(path) for path in paths}


def test_kv_reads_are_unchanged_by_the_takeover(server, secrets):
    for path, before in secrets.items():
        after = server.get(path)
        for name in before.keys() & after.keys() - {"metadata", "modified", "version"}:
            assert after[name] == before[name], (path, name)
    before, after = secrets["kv2/data/a/b"]["metadata"], server.get("kv2/data/a/b")["metadata"]
    for name in ("version", "custom_metadata", "created_time", "deletion_time"):
        assert re.sub(r"\.\d+Z", "Z", str(after[name])) == re.sub(r"\.\d+Z", "Z", str(before[name]))
    assert server.list_omitted("kv") == {}


def test_deleted_version_can_be_undeleted_and_cas_is_still_required(server, secrets):
    assert server.get("kv2/data/a/b?version=4") is None
    server.post("kv2/undelete/a/b", versions=[3, 4])
    assert server.get("kv2/data/a/b?version=4")["data"] == {"number": 4}
    assert server.get("kv2/data/a/b?version=3") is None
    assert server.status("POST", "kv2/data/a/b", data={"number": 6}) == 400


@estate(products=("openbao",))
def temporary_policy(source):
    path = "sys/policies/acl/temporary"
    rules = 'path "temporary/*" { capabilities = ["read"] }'
    source.post(path, policy=rules)
    source.post(path, policy=rules, expiration="2099-01-01T00:00:00Z", cas=1, cas_required=True)
    return source.get(path)


def test_policy_keeps_its_expiry_and_version(server, temporary_policy):
    after = server.get("sys/policies/acl/temporary")
    for name in ("policy", "expiration", "version", "cas_required"):
        assert after[name] == temporary_policy[name], name
