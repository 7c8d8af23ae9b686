"""KV secrets and mount settings return to Vault and OpenBao."""

import pytest
from support.handback.estates import estate
from support.takeover.reads import assert_same_reads, record_reads
from support.takeover.servers import retry

pytestmark = pytest.mark.interop


@estate
def unversioned(source):
    config = {"max_lease_ttl": "2h", "default_lease_ttl": "1h", "audit_non_hmac_request_keys": ["ttl"]}
    source.post("sys/mounts/kv1", type="kv", description="old", config=config)
    source.post("kv1/a/b", number=10**30)
    source.before_handback.append(lambda source: source.post("kv1/new", value="ü"))
    return {path: source.get(path) for path in ("kv1/a/b", "sys/mounts/kv1/tune")}


def test_unversioned_secrets_and_tuning_return(server, unversioned):
    assert_same_reads(server, unversioned)
    assert server.get("kv1/new") == {"value": "ü"}
    assert server.list("kv1")["keys"] == ["a/", "new"]
    assert server.list_omitted("kv1") == {}


@estate
def versioned(source):
    source.post("sys/mounts/kv2", type="kv-v2")
    retry(lambda: source.post("kv2/config", max_versions=4, delete_version_after="100h") is not None)
    for number in range(1, 6):
        retry(lambda: source.post("kv2/data/a/b", data={"number": number}))
    source.post("kv2/destroy/a/b", versions=[3])
    source.post("kv2/delete/a/b", versions=[4])
    reads = {}

    def change(source):
        source.post("kv2/data/a/b", data={"number": 6})
        source.post("kv2/metadata/a/b", custom_metadata={"owner": "me"}, cas_required=True)
        source.post("kv2/data/a/%C3%BC..x/c", data={"new": True})
        source.post("kv2/data/gone", data={"new": True})
        source.delete("kv2/metadata/gone")
        reads.update(record_reads(source, "kv2", ("config", "data/a/b", "metadata/a/b", "data/a/%C3%BC..x/c")))

    source.before_handback.append(change)
    return reads


def test_versioned_secrets_return_with_their_history(server, versioned):
    ignored = ("created_by", "deleted_by", "last_updated_by") if server.product == "openbao" else ()
    assert_same_reads(server, versioned, ignored=ignored)
    assert server.list("kv2/metadata")["keys"] == ["a/"]
    assert server.list("kv2/metadata/a")["keys"] == ["b", "ü..x/"]
    assert server.get("kv2/data/a/b?version=4") is None
    server.post("kv2/undelete/a/b", versions=[3, 4])
    assert server.get("kv2/data/a/b?version=4")["data"] == {"number": 4}
    assert server.get("kv2/data/a/b?version=3") is None
    assert server.status("POST", "kv2/data/a/b", data={"number": 7}) == 400
    assert server.post("kv2/data/a/b", data={"number": 7}, options={"cas": 6})["data"]["version"] == 7
    assert server.list_omitted("kv2") == {}
