"""KV secrets and mount settings return to Vault and OpenBao."""

import pytest
from support.handback.estates import estate
from support.takeover.reads import assert_same_reads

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
