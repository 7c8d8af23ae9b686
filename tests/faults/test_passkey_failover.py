"""A failover allows no replay of a passkey's assertion."""

import pytest
from support.fakes.passkey import SoftwarePasskey
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.usage import rule

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

METHODS = "identity/mfa/method/"
PASSKEY_METHOD = {"method_name": "passkey", "rp_id": "a.test", "allowed_origins": "https://a.test"}


def call(cluster, path, token="", /, **body):
    return cluster.leader().request("POST", path, body, token, seconds=60)


def check_failover(cluster, auth):
    token = auth["client_token"]
    method = call(cluster, METHODS + "webauthn", cluster.token, **PASSKEY_METHOD).data
    policy = rule("sys/mounts", "read", extra='mfa_methods = ["passkey"]')
    call(cluster, "sys/policies/acl/people", cluster.token, policy=policy)
    invitation = call(cluster, METHODS + "webauthn/admin-invite", cluster.token, entity_id=auth["entity_id"], **method)
    passkey = SoftwarePasskey("https://a.test", is_synced=True)  # so that no signature counter hides a replay

    def request_options(**fields):
        return call(cluster, "sys/mfa/webauthn/challenge", token, **method, **fields).data["options"]

    def send(node, assertion):
        headers = {"X-Vault-MFA": f"passkey:{assertion}"}
        return node.request("GET", "sys/mounts", token=token, headers=headers, seconds=60).status

    fields = {"credential": passkey.create(request_options(purpose="create")), "name": "phone", **method}
    call(cluster, "sys/mfa/webauthn/enroll", token, invitation=invitation.data["invitation"], **fields)
    used, unused = (
        passkey.get(request_options(purpose="request", operation="read", path="sys/mounts")) for _ in range(2)
    )
    assert send(cluster.standbys()[0], used) == 200
    cluster.kill(cluster.leader())
    leader = cluster.leader()
    assert [send(leader, assertion) for assertion in (used, unused, unused)] == [403, 200, 403]


def test_passkey_assertion_is_not_replayed_after_a_failover(tmp_path):
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        call(cluster, "sys/auth/userpass", cluster.token, type="userpass")
        call(cluster, "auth/userpass/users/ann", cluster.token, password="pw", token_policies="people")
        check_failover(cluster, call(cluster, "auth/userpass/login/ann", password="pw").body["auth"])
