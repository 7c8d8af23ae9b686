"""Policies, quotas, audit devices, settings and namespaces return, and restrict at least as much."""

import pytest
from support.handback.estates import estate
from support.takeover.reads import assert_same_reads, record_reads

from strongroom_node.handback.converters.core.leftovers import UNKNOWN_RECORD_REASON
from strongroom_node.handback.converters.policies.listing import is_listable
from strongroom_node.handback.converters.policies.rules import deny, format_rule
from strongroom_node.policy import capability
from strongroom_node.policy.rules import PathRule

pytestmark = pytest.mark.interop

CONDITIONS = """
path "rules/*" { capabilities = ["read", "list", "scan", "subscribe"] }
path "rules/approved/*" {
  capabilities = ["read"]
  control_group = { factor "admins" { identity { group_names = ["admins"] approvals = 1 } } }
}
path "rules/paged/*" { capabilities = ["list"] pagination_limit = 1 }
path "rules/mfa" { capabilities = ["read"] mfa_methods = ["totp"] }
path "rules/temporary" { capabilities = ["read"] expiration = "2099-01-01T00:00:00Z" }
path "rules/expired" { capabilities = ["deny"] expiration = "2001-01-01T00:00:00Z" }
path "rules/sized" { capabilities = ["update"] allowed_parameters = { "size" = [1, "two"], "*" = [] } }
"""


def create_client(server, *policies):
    return server.with_token(server.post("auth/token/create", policies=policies)["auth"]["client_token"])


@estate
def settings(source):
    source.post("sys/policies/acl/reader", policy='# kept\npath "kv1/*" { capabilities = ["read"] }')
    source.post("sys/policies/password/digits", policy='length = 9\nrule "charset" { charset = "0123456789" }')
    source.post("sys/auth/token/tune", default_lease_ttl="3h")
    source.post("sys/config/cors", allowed_origins=["https://example.test"])
    source.post("sys/config/auditing/request-headers/X-Trace", hmac=True)
    source.post("sys/config/ui/headers/x-frame-options", values=["DENY"])
    source.post("sys/rotate/config", interval="48h")
    source.post("sys/audit/file", type="file", options={"file_path": f"{source.directory}/audit.log"})
    source.post("sys/mounts/limited", type="kv")
    source.post("sys/quotas/config", enable_rate_limit_response_headers=True, rate_limit_exempt_paths=["sys/health"])
    source.post("sys/quotas/rate-limit/slow", path="limited/a", rate=1, interval="1h")
    paths = ("policies/password/digits", "auth/token/tune", "config/auditing/request-headers", "rotate/config")
    reads = record_reads(source, "sys", (*paths, "quotas/config", "quotas/rate-limit/slow"))
    return reads, source.post("sys/audit-hash/file", input="value")["data"]["hash"]


def test_settings_return(server, settings):
    reads, audit_hash = settings
    assert_same_reads(server, reads, ignored=("group_by",))
    assert server.get("sys/policies/acl/reader")["policy"].startswith("# kept\n")
    assert server.get("sys/policies/password/digits/generate")["password"].isdigit()
    assert server.get("sys/config/cors")["allowed_origins"] == ["https://example.test"]
    assert server.get("sys/config/ui/headers/X-Frame-Options")["value"] == "DENY"
    assert server.post("sys/audit-hash/file", input="value")["data"]["hash"] == audit_hash
    assert [server.status("GET", "limited/a") for _ in range(2)] == [404, 429]


def test_every_record_is_recognized(server):
    assert [entry for entry in server.report["omitted"] if entry["reason"] == UNKNOWN_RECORD_REASON] == []


@estate(strongroom_only=True)
def conditions(source):
    source.post("sys/mounts/rules", type="kv")
    for name in ("open", "approved/a", "approved/b", "paged/a", "mfa", "temporary", "expired", "sized"):
        source.post(f"rules/{name}", size=1)
    source.post("sys/policies/acl/conditions", policy=CONDITIONS)
    source.post("sys/policies/acl/specific", policy='path "rules/approved/b" { capabilities = ["read"] }')


def test_rule_whose_condition_is_not_enforced_grants_nothing(server, conditions):
    client = create_client(server, "conditions", "specific")
    statuses = {
        name: client.status("GET", f"rules/{name}") for name in ("open", "expired", "approved/a", "approved/b", "mfa")
    }
    assert statuses == {"open": 200, "expired": 200, "approved/a": 403, "approved/b": 403, "mfa": 403}
    assert [client.status("LIST", f"rules/{folder}") for folder in ("", "approved/")] == [200, 403]
    assert server.product == "openbao" or client.status("LIST", "rules/paged/") == 403
    assert client.status("GET", "rules/temporary") == (200 if server.product == "openbao" else 403)
    assert [client.status("POST", "rules/sized", size=size) for size in ("two", "three")] == [200, 403]
    assert create_client(server, "specific").status("GET", "rules/approved/b") == 200


@pytest.mark.parametrize("granted", ["rules/*", "rules/approved", "rules/approved/", "rules/approved/*", "rules/+"])
def test_rule_that_decides_a_listing_is_the_predicted_one(server, conditions, granted):
    for denied in ("rules/approved/*", "rules/+", "rules/+/", "rules/+/*", "rules/approved", "rules/approved/"):
        rules = [PathRule(granted, capability.LIST), deny(denied)]
        server.post("sys/policies/acl/listing", policy="".join(map(format_rule, rules)))
        is_listed = create_client(server, "listing").status("LIST", "rules/approved/") == 200
        assert is_listed == is_listable(rules, "rules/approved", server.report["target"]), denied


@estate(strongroom_only=True)
def namespaces(source):
    for name in ("team", "locked"):
        source.post(f"sys/namespaces/{name}", custom_metadata={"owner": name})
    source.post("team/sys/namespaces/app")
    source.post("team/app/sys/mounts/kv", type="kv")
    source.post("team/app/kv/a", value="1")
    source.post("team/app/sys/policies/acl/reader", policy='path "kv/*" { capabilities = ["read"] }')
    source.post("sys/namespaces/api-lock/lock/locked")
    for path, kind in (("versioned", "kv-v2"), ("transit", "transit"), ("pki", "pki"), ("ssh", "ssh")):
        source.post(f"team/sys/mounts/{path}", type=kind)
    source.post("team/versioned/data/a/b", data={"value": "2"})
    source.post("team/pki/root/generate/internal", common_name="root", key_type="ec", ttl="9h")
    source.post("team/pki/roles/web", allow_any_name=True, key_type="ec", ttl="1h", generate_lease=True)
    source.post("team/transit/keys/k")
    return {
        **source.post("team/transit/encrypt/k", plaintext="YQ==")["data"],
        **source.post("team/ssh/config/ca", key_type="ed25519")["data"],
        "issued": source.post("team/pki/issue/web", common_name="a.example.com"),
    }


def test_engines_of_a_namespace_return_with_their_keys_and_leases(server, namespaces):
    if server.product == "vault":
        pytest.skip("not applicable: Vault has no namespaces")
    team = server.with_token(server.token, "team/")
    assert team.get("versioned/data/a/b")["data"] == {"value": "2"}
    assert team.post("transit/decrypt/k", ciphertext=namespaces["ciphertext"])["data"]["plaintext"] == "YQ=="
    assert team.get("ssh/config/ca")["public_key"] == namespaces["public_key"]
    issued = namespaces["issued"]
    assert team.post("pki/issue/web", common_name="b.example.com")["data"]["issuing_ca"] == issued["data"]["issuing_ca"]
    team.post("sys/leases/revoke", lease_id=issued["lease_id"], sync=True)
    assert team.get(f"pki/cert/{issued['data']['serial_number']}")["revocation_time"] > 0


def test_namespaces_return_only_to_openbao(server, namespaces):
    if server.product == "vault":
        assert server.list_omitted("team/").keys() == {"team/", "team/app/"}
        return
    assert server.get("sys/namespaces/team")["custom_metadata"] == {"owner": "team"}
    client = create_client(server.with_token(server.token, "team/app/"), "reader")
    assert client.get("kv/a") == {"value": "1"}
    assert client.status("POST", "kv/a", value="2") == 403
    assert server.status("GET", "locked/sys/mounts") == 503
    server.post("sys/namespaces/api-lock/unlock/locked")
    assert server.status("GET", "locked/sys/mounts") == 200


@estate
def locked_user(source):
    source.post("sys/auth/strict", type="userpass")
    source.post("sys/auth/strict/tune", user_lockout_config={"lockout_threshold": "2", "lockout_duration": "1h"})
    for name in ("ann", "bob"):
        source.post(f"auth/strict/users/{name}", password="correct")
    for _ in range(2):
        source.status("POST", "auth/strict/login/ann", password="wrong")
    return source.product == "vault"  # only a lockout that a takeover has imported is in a snapshot


def test_lockouts_and_their_tuning_return(server, locked_user):
    assert server.status("POST", "auth/strict/login/ann", password="correct") == (403 if locked_user else 200)
    statuses = [
        server.status("POST", "auth/strict/login/bob", password=word) for word in ("correct", "a", "b", "correct")
    ]
    assert statuses == [200, 400, 400, 403]
