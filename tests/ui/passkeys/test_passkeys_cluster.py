"""Chromium's virtual authenticator against three nodes with TLS, in a namespace."""

import pytest
from support.harness.clients.browser import API
from support.harness.clients.passkey_user import PasskeyUser, create_method, enforce
from support.harness.clusters.kv_cluster import running_tls_cluster


@pytest.fixture
def cluster(browser, tmp_path):
    with running_tls_cluster(tmp_path, extra="ui = true\n") as started:
        yield started


def connect(cluster, node, namespace=""):
    return API(node.tls_address, cluster.token, namespace, cluster.ca_file.read_text())


def start_login(api, name, method_id):
    """Return the ID of a pending login, and the options of its challenge."""
    request_id = api.write(f"auth/userpass/login/{name}", password="pw")["auth"]["mfa_requirement"]["mfa_request_id"]
    challenge = api.write("sys/mfa/webauthn/challenge", method_id=method_id, mfa_request_id=request_id)
    return request_id, challenge["data"]["options"]


def validate(api, method_id, request_id, assertion):
    body = {"mfa_request_id": request_id, "mfa_payload": {method_id: [assertion]}}
    status, response = api.send("POST", "sys/mfa/validate", body)
    return status, "".join(response.get("errors", ()))


def test_passkey_works_through_a_standby_and_a_failover_and_wrong_assertions_are_rejected(open_tab, cluster, tmp_path):
    leader, (standby, other) = cluster.leader(), cluster.standbys()
    team = connect(cluster, standby).create_namespace()
    method = create_method(team, standby.tls_address, leader.tls_address)
    enforce(team, method)
    ann, bo = (PasskeyUser(open_tab(team.address, ignore_https_errors=True), team, name) for name in ("ann", "bo"))
    for user in (bo, ann):
        user.enroll_and_log_in(method)
        user.log_out()

    request_id, options = start_login(team, "ann", method)
    ann.omit_verification(is_omitted=True)
    rejected = {"verif": ann.sign(options | {"userVerification": "discouraged"})}
    ann.omit_verification(is_omitted=False)
    bo_keys = start_login(team, "bo", method)[1]["allowCredentials"]
    rejected["not enrolled"] = bo.sign(options | {"allowCredentials": bo_keys})
    ann.page.goto(f"{other.tls_address}/ui/")
    rejected["origin"] = ann.sign(options)
    for reason, assertion in rejected.items():
        status, errors = validate(team, method, request_id, assertion)
        assert (status, reason in errors) == (403, True), errors
    ann.open()
    used = ann.sign(options)
    assert validate(team, method, request_id, used) == (200, "")

    ann.submit_password()
    ann.tab.expect_text("Verify your identity")
    cluster.kill(leader)
    cluster.leader()
    ann.tab.click("Verify with passkey")
    ann.tab.expect_title("Home")
    for node in (standby, other):
        api = connect(cluster, node, team.namespace)
        assert validate(api, method, request_id, used) == (400, "invalid request ID")
        next_id = start_login(api, "ann", method)[0]
        assert validate(api, method, next_id, used)[0] == 403
        # A new signature, so that the signature counter is not what rejects it.
        status, errors = validate(api, method, next_id, ann.sign(options))
        assert (status, "challenge" in errors) == (403, True), errors

    login = ("login", "-method=userpass", "username=ann", "password=pw")
    assert "Success!" in ann.run_command(tmp_path, *login, VAULT_CACERT=str(cluster.ca_file))
