"""A node without passkeys never skips a second factor during an upgrade, and a failover allows no replay."""

import time

import pytest
from support.fakes.authenticator import Authenticator
from support.fakes.passkey import SoftwarePasskey
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.harness.usage import rule
from support.servers.released import ReleaseMissing, unpack
from support.servers.server import BINARY

from strongroom_cluster.formats import LATEST_FORMAT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

LAST_BUILD_OF_FORMAT_4 = "8bc5182"
METHODS = "identity/mfa/method/"
PASSKEY_METHOD = {"method_name": "passkey", "rp_id": "a.test", "allowed_origins": "https://a.test"}
CONTROL_GROUP = 'control_group { require_passkey = true factor "f" { identity { group_names = ["g"] approvals = 1 } } }'


def call(cluster, path, token="", /, **body):
    return cluster.leader().request("POST", path, body, token, seconds=60)


def log_in(cluster):
    return call(cluster, "auth/userpass/login/ann", password="pw").body["auth"]


def upgrade(cluster, node):
    cluster.binary = BINARY
    if node.is_running:
        cluster.stop(node)
    cluster.start(node)
    cluster.wait(lambda: cluster.health(node) in {200, 429}, f"{node.name} is unsealed")


def check_mixed_cluster(cluster, new, old, token):
    policy = rule("sys/auth", "read", extra=CONTROL_GROUP)
    cluster.activate(new)
    assert call(cluster, METHODS + "webauthn", cluster.token, **PASSKEY_METHOD).status == 400
    assert call(cluster, "sys/policies/acl/people", cluster.token, policy=policy).status == 400
    totp_id = call(cluster, METHODS + "totp", cluster.token, issuer="x", enable_self_enrollment=True).data["method_id"]
    enforcement = {"mfa_method_ids": totp_id, "auth_method_types": "userpass"}
    assert call(cluster, "identity/mfa/login-enforcement/all", cluster.token, **enforcement).status == 204
    login_id = log_in(cluster)["mfa_requirement"]["mfa_request_id"]
    url = call(cluster, METHODS + "totp/self-enroll", mfa_request_id=login_id, mfa_method_id=totp_id).data["url"]

    cluster.activate(old)
    assert not log_in(cluster)["client_token"]
    payload = {totp_id: [Authenticator(url, time.time).passcode()]}
    assert call(cluster, "sys/mfa/validate", mfa_request_id=login_id, mfa_payload=payload).status == 400
    login_id = log_in(cluster)["mfa_requirement"]["mfa_request_id"]
    assert call(cluster, "sys/mfa/validate", mfa_request_id=login_id, mfa_payload=payload).status == 403
    call(cluster, "sys/policies/acl/people", cluster.token, policy=policy)
    for node in (old, new):
        response = node.request("GET", "sys/auth", token=token, seconds=60)
        assert response.status == 403, node.name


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


def test_no_factor_is_skipped_during_an_upgrade_or_replayed_after_a_failover(tmp_path):
    try:
        binary = unpack(tmp_path, LAST_BUILD_OF_FORMAT_4)
    except ReleaseMissing as error:
        pytest.skip(str(error))
    with running_cluster(tmp_path / "cluster", binary=binary, environment=PATIENT) as cluster:
        cluster.wait(lambda: cluster.format() == 4, "the format is raised")
        call(cluster, "sys/auth/userpass", cluster.token, type="userpass")
        call(cluster, "auth/userpass/users/ann", cluster.token, password="pw", token_policies="people")
        auth = log_in(cluster)
        first, second, third = cluster
        upgrade(cluster, third)
        cluster.stop(second)  # so that each step-down has only one possible successor
        check_mixed_cluster(cluster, third, first, auth["client_token"])
        for node in (second, first):
            upgrade(cluster, node)
        cluster.wait(lambda: cluster.format() == LATEST_FORMAT, "the format is raised")
        check_failover(cluster, auth)
