"""A cluster of real processes, from the client's view: every node serves requests, and none returns stale data."""

import base64
import concurrent.futures
import json
import time

import pytest
from support.fakes.authenticator import Authenticator
from support.fakes.passkey import SoftwarePasskey
from support.harness.clusters.cluster import CONFIGURATION, PATIENT, SHAMIR, Cluster, running_cluster
from support.servers.server import free_port

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    """Yield a three-node cluster for tests that do not change its membership or leader."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), environment=PATIENT) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        yield cluster


def write(cluster: Cluster, node, path: str, value: object, **options):
    return cluster.root(node, "POST", f"secret/data/{path}", {"data": {"value": value}}, **options)


def read(cluster: Cluster, node, path: str, **options):
    return cluster.root(node, "GET", f"secret/data/{path}", **options).data["data"]["value"]


@pytest.mark.smoke
def test_write_through_any_node_is_immediately_readable_on_every_node(shared: Cluster) -> None:
    for number, writer in enumerate([*shared] * 3):
        write(shared, writer, "turn", number)
        assert [read(shared, reader, "turn") for reader in shared] == [number] * 3


def lists_all_nodes(cluster: Cluster, node) -> bool:
    return len(cluster.root(node, "GET", "sys/ha-status").data["nodes"]) == len([*cluster])


@pytest.mark.smoke
def test_all_nodes_report_the_same_single_active_node(shared: Cluster) -> None:
    leader = shared.leader()
    shared.wait(lambda: all(lists_all_nodes(shared, node) for node in shared), "each standby has told of itself")
    assert sorted(shared.health(node) for node in shared) == [200, 429, 429]
    for node in shared:
        leader_status = node.request("GET", "sys/leader").body
        assert leader_status["leader_address"] == leader.address
        assert leader_status["leader_cluster_address"] == f"https://127.0.0.1:{leader.cluster_port}"
        assert leader_status["is_self"] is (node is leader)
        assert leader_status["ha_enabled"] is True
        health = node.request("GET", "sys/health?standbyok=true")
        assert health.status == 200
        assert health.body["standby"] is (node is not leader)
        nodes = shared.root(node, "GET", "sys/ha-status").data["nodes"]
        assert {entry["api_address"]: entry["active_node"] for entry in nodes} == {
            other.address: other is leader for other in shared
        }
    servers = shared.servers()
    assert {name: server["leader"] for name, server in servers.items()} == {
        node.name: node is leader for node in shared
    }


@pytest.mark.smoke
def test_revoked_token_is_rejected_immediately_on_every_node(shared: Cluster) -> None:
    nodes = [*shared]
    for number in range(6):
        revoker = nodes[number % 3]
        token = shared.root(revoker, "POST", "auth/token/create", {"policies": ["default"]}).body["auth"][
            "client_token"
        ]
        assert [node.request("GET", "auth/token/lookup-self", token=token).status for node in nodes] == [200] * 3
        shared.root(revoker, "POST", "auth/token/revoke", {"token": token})
        assert [node.request("GET", "auth/token/lookup-self", token=token).status for node in nodes] == [403] * 3


def test_policy_change_applies_immediately_on_every_node(shared: Cluster) -> None:
    nodes = [*shared]
    rule = 'path "secret/data/policy" { capabilities = ["%s"] }'
    write(shared, nodes[0], "policy", 1)
    shared.root(nodes[1], "POST", "sys/policies/acl/moving", {"policy": rule % "read"})
    token = shared.root(nodes[2], "POST", "auth/token/create", {"policies": ["moving"]}).body["auth"]["client_token"]
    for number in range(6):
        is_allowed = number % 2 == 0
        text = rule % ("read" if is_allowed else "deny")
        shared.root(nodes[number % 3], "POST", "sys/policies/acl/moving", {"policy": text})
        expected = 200 if is_allowed else 403
        assert [node.request("GET", "secret/data/policy", token=token).status for node in nodes] == [expected] * 3


def test_logins_and_use_limited_tokens_work_through_a_standby(shared: Cluster) -> None:
    standby = shared.standbys()[0]
    shared.root(standby, "POST", "sys/auth/up", {"type": "userpass"})
    shared.root(standby, "POST", "auth/up/users/ann", {"password": "right"})
    assert standby.request("POST", "auth/up/login/ann", {"password": "wrong"}).status == 400
    login = standby.request("POST", "auth/up/login/ann", {"password": "right"})
    assert login.status == 200
    assert standby.request("GET", "auth/token/lookup-self", token=login.body["auth"]["client_token"]).status == 200
    body = {"policies": ["default"], "num_uses": 3}
    token = shared.root(standby, "POST", "auth/token/create", body).body["auth"]["client_token"]
    statuses = [node.request("GET", "auth/token/lookup-self", token=token).status for node in [*shared, standby]]
    assert statuses == [200, 200, 200, 403]


def test_group_membership_change_applies_immediately_on_every_node(shared: Cluster) -> None:
    nodes, leader = [*shared], shared.leader()
    shared.root(leader, "POST", "sys/auth/people", {"type": "userpass"})
    shared.root(leader, "POST", "auth/people/users/ann", {"password": "pw"})
    auth = nodes[0].request("POST", "auth/people/login/ann", {"password": "pw"}).body["auth"]
    write(shared, leader, "group", 1)
    rule = 'path "secret/data/group" { capabilities = ["read"] }'
    shared.root(leader, "POST", "sys/policies/acl/members", {"policy": rule})

    def read_statuses() -> list[int | None]:
        return [node.request("GET", "secret/data/group", token=auth["client_token"]).status for node in nodes]

    for number in range(3):
        for members, expected in (([auth["entity_id"]], 200), ([], 403)):
            group = {"policies": ["members"], "member_entity_ids": members}
            shared.root(nodes[number], "POST", "identity/group/name/g", group)
            assert read_statuses() == [expected] * 3


def test_totp_passcode_is_accepted_once_across_all_nodes(shared: Cluster) -> None:
    nodes, leader = [*shared], shared.leader()
    shared.root(leader, "POST", "sys/auth/guarded", {"type": "userpass"})
    accessor = shared.root(leader, "GET", "sys/auth").data["guarded/"]["accessor"]
    shared.root(leader, "POST", "auth/guarded/users/ann", {"password": "pw"})
    entity = leader.request("POST", "auth/guarded/login/ann", {"password": "pw"}).body["auth"]["entity_id"]
    method = shared.root(leader, "POST", "identity/mfa/method/totp", {"issuer": "x", "period": 3600}).data["method_id"]
    enrollment = {"method_id": method, "entity_id": entity}
    generated = shared.root(nodes[1], "POST", "identity/mfa/method/totp/admin-generate", enrollment)
    passcode = Authenticator(generated.data["url"], time.time).passcode()
    enforcement = {"mfa_method_ids": [method], "auth_method_accessors": [accessor]}
    shared.root(nodes[2], "POST", "identity/mfa/login-enforcement/guarded", enforcement)
    statuses = []
    for first, second in ((0, 1), (1, 2), (2, 0)):
        auth = nodes[first].request("POST", "auth/guarded/login/ann", {"password": "pw"}).body["auth"]
        validation = {"mfa_request_id": auth["mfa_requirement"]["mfa_request_id"], "mfa_payload": {method: [passcode]}}
        statuses.append(nodes[second].request("POST", "sys/mfa/validate", validation).status)
    assert statuses == [200, 403, 403]


def test_step_up_passcode_is_accepted_once_across_all_nodes(shared):
    leader = shared.leader()
    standbys = [node for node in shared if node is not leader]
    policy = 'path "sys/mounts" { capabilities = ["read"]\n mfa_methods = ["step-up"] }'
    shared.root(leader, "POST", "sys/policies/acl/step-up", {"policy": policy})
    role = {"allowed_entity_aliases": ["ann"], "allowed_policies": ["step-up"]}
    shared.root(leader, "POST", "auth/token/roles/step-up", role)
    auth = shared.root(leader, "POST", "auth/token/create/step-up", {"entity_alias": "ann"}).body["auth"]
    settings = {"issuer": "x", "period": 3600, "method_name": "step-up"}
    enrollment = {
        **shared.root(leader, "POST", "identity/mfa/method/totp", settings).data,
        "entity_id": auth["entity_id"],
    }
    generated = shared.root(leader, "POST", "identity/mfa/method/totp/admin-generate", enrollment)
    headers = {"X-Vault-MFA": f"step-up:{Authenticator(generated.data['url'], time.time).passcode()}"}
    responses = [
        node.request("GET", "sys/mounts", token=auth["client_token"], headers=headers) for node in (*standbys, leader)
    ]
    assert [response.status for response in responses] == [200, 403, 403]


def test_passkey_challenge_requested_at_a_standby_is_accepted_once_across_all_nodes(shared):
    first, second = shared.standbys()
    policy = 'path "sys/mounts" { capabilities = ["read"]\n mfa_methods = ["passkey"] }'
    shared.root(first, "POST", "sys/policies/acl/passkey", {"policy": policy})
    shared.root(
        first, "POST", "auth/token/roles/passkey", {"allowed_entity_aliases": "kim", "allowed_policies": "passkey"}
    )
    auth = shared.root(first, "POST", "auth/token/create/passkey", {"entity_alias": "kim"}).body["auth"]
    settings = {"method_name": "passkey", "rp_id": "a.test", "allowed_origins": "https://a.test"}
    method = shared.root(first, "POST", "identity/mfa/method/webauthn", settings).data
    invitee = {**method, "entity_id": auth["entity_id"]}
    invitation = shared.root(first, "POST", "identity/mfa/method/webauthn/admin-invite", invitee).data["invitation"]
    passkey = SoftwarePasskey("https://a.test", is_synced=True)

    def call(node, action, **fields):
        return node.request("POST", f"sys/mfa/webauthn/{action}", {**method, **fields}, token=auth["client_token"]).data

    credential = passkey.create(call(first, "challenge", purpose="create")["options"])
    call(second, "enroll", credential=credential, name="phone", invitation=invitation)
    options = call(first, "challenge", purpose="request", operation="read", path="sys/mounts")["options"]
    sent = {"token": auth["client_token"], "headers": {"X-Vault-MFA": f"passkey:{passkey.get(options)}"}}
    statuses = [node.request("GET", "sys/mounts", **sent).status for node in (second, first, shared.leader())]
    assert statuses == [200, 403, 403]


def test_wrapping_and_cubbyholes_work_through_any_node(shared: Cluster) -> None:
    nodes = [*shared]
    write(shared, nodes[0], "wrapped", "inside")
    for wrapper, unwrapper in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
        response = shared.root(wrapper, "GET", "secret/data/wrapped", headers={"X-Vault-Wrap-TTL": "60"})
        token = response.body["wrap_info"]["token"]
        assert unwrapper.request("POST", "sys/wrapping/lookup", {"token": token}).status == 200
        inner = unwrapper.request("POST", "sys/wrapping/unwrap", token=token)
        assert inner.data["data"]["value"] == "inside"
        assert wrapper.request("POST", "sys/wrapping/unwrap", token=token).status == 400
        shared.root(wrapper, "POST", "cubbyhole/mine", {"a": wrapper.name})
        assert shared.root(unwrapper, "GET", "cubbyhole/mine").data == {"a": wrapper.name}


@pytest.mark.smoke
def test_client_that_disables_forwarding_is_redirected(shared: Cluster) -> None:
    leader, standby = shared.leader(), shared.standbys()[0]
    no_forwarding = {"X-Vault-No-Request-Forwarding": "1"}
    response = standby.request("POST", "secret/data/direct?x=1", {"data": {"value": 1}}, shared.token, no_forwarding)
    assert response.status == 307
    assert response.headers["Location"] == f"{leader.address}/v1/secret/data/direct?x=1"
    assert leader.request("GET", "secret/data/direct", token=shared.token).status == 404
    write(shared, leader, "direct", 2, headers=no_forwarding)
    assert read(shared, standby, "direct", headers=no_forwarding) == 2  # a standby serves reads itself


def test_index_header_of_a_write_can_be_required_on_any_node(shared: Cluster) -> None:
    leader, standby = shared.leader(), shared.standbys()[0]
    for writer in (leader, standby):
        index = write(shared, writer, "indexed", writer.name).headers["X-Vault-Index"]
        for reader in shared:
            assert read(shared, reader, "indexed", headers={"X-Vault-Index": index}) == writer.name
    version, cluster_id, number, other, _ = base64.b64decode(index).decode().split(":")
    assert (version, other) == ("v1", "0")
    state = f"v1:{cluster_id}:{int(number) + 100_000}:0"
    import zlib

    future_index = base64.b64encode(f"{state}:{zlib.crc32(state.encode()):08x}".encode()).decode()
    response = standby.request(
        "GET", "secret/data/indexed", token=shared.token, headers={"X-Vault-Index": future_index}
    )
    assert response.status == 412
    for value in ("x", "", "djE6", base64.b64encode(b"v1:a:b:c:d").decode(), "9" * 2000):
        invalid_response = standby.request(
            "GET", "secret/data/indexed", token=shared.token, headers={"X-Vault-Index": value}
        )
        assert invalid_response.status == 400, value
    assert "X-Vault-Index" not in shared.root(standby, "GET", "secret/data/indexed").headers


@pytest.mark.smoke
def test_forwarded_errors_match_those_of_the_active_node(shared: Cluster) -> None:
    leader, standby = shared.leader(), shared.standbys()[0]
    cases = [
        ("POST", "secret/data/x", None, shared.token),
        ("POST", "secret/data/x", {"data": {"a": 1}}, "nonsense"),
        ("POST", "secret/data/x", {"data": {"a": 1}, "options": {"cas": 99}}, shared.token),
        ("POST", "nowhere/at/all", {"a": 1}, shared.token),
        ("PUT", "sys/mounts/secret", {"type": "kv"}, shared.token),
        ("DELETE", "sys/policies/acl/root", None, shared.token),
        ("POST", "sys/capabilities-self", {"paths": ["a"]}, "nonsense"),
        ("GET", "sys/nothing", None, shared.token),
    ]
    for method, path, body, token in cases:
        responses = [node.request(method, path, body, token) for node in (leader, standby)]
        assert responses[0].status == responses[1].status >= 400, path
        assert responses[0].body == responses[1].body, path


def test_concurrent_check_and_set_through_standbys_has_one_winner(shared: Cluster) -> None:
    nodes = [*shared]
    write(shared, nodes[0], "cas", 0)
    for version in range(1, 4):
        body = {"data": {"value": version}, "options": {"cas": version}}
        with concurrent.futures.ThreadPoolExecutor(9) as pool:
            futures = [pool.submit(node.request, "POST", "secret/data/cas", body, shared.token) for node in nodes * 3]
            statuses = sorted(future.result().status for future in futures)
        assert statuses == [200] + [400] * 8
        assert [read(shared, node, "cas") for node in nodes] == [version] * 3


def test_node_local_paths_are_not_forwarded(shared: Cluster) -> None:
    for node in shared:
        metrics = shared.root(node, "GET", "sys/metrics").body
        gauges = {gauge["Name"].rpartition(".")[2]: gauge["Value"] for gauge in metrics["Gauges"]}
        assert gauges["unsealed"] == 1
        assert node.request("GET", "sys/seal-status").body["sealed"] is False
        sanitized = shared.root(node, "GET", "sys/config/state/sanitized").data
        assert sanitized["api_addr"] == node.address


def test_root_generation_is_forwarded_from_any_node(shared: Cluster) -> None:
    standby = shared.standbys()[0]
    started = standby.request("PUT", "sys/generate-root/attempt", {}, shared.token)
    assert started.status == 200
    for node in shared:
        assert shared.root(node, "GET", "sys/generate-root/attempt").body["nonce"] == started.body["nonce"]
    assert shared.root(standby, "DELETE", "sys/generate-root/attempt").status == 204
    assert shared.root(shared.leader(), "GET", "sys/generate-root/attempt").body["started"] is False


def test_cluster_ca_key_and_root_key_are_not_readable_through_sys_raw(tmp_path) -> None:
    with running_cluster(tmp_path, 1, extra="raw_storage_endpoint = true\n") as cluster:
        node = cluster["n0"]
        listed = cluster.root(node, "GET", "sys/raw/core?list=true").data["keys"]
        assert "raft/" in listed
        assert node.request("GET", "sys/raw/core/raft/authorities", token=cluster.token).status == 400
        assert node.request("GET", "sys/raw/core/keyring/root-key", token=cluster.token).status == 400


# --- failover and membership


@pytest.mark.smoke
def test_leader_crash_loses_no_acknowledged_write(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        for number in range(20):
            write(cluster, cluster["n1"], f"k{number}", number)
        dead = cluster.leader()
        cluster.kill(dead)
        survivor = cluster.running()[0]
        write(cluster, survivor, "after", "x")  # waits for the next leader
        assert cluster.leader() is not dead
        for node in cluster.running():
            assert [read(cluster, node, f"k{number}") for number in range(20)] == list(range(20))
        cluster.start(dead)
        cluster.wait(lambda: cluster.health(dead) == 429, "the dead node is back")
        assert read(cluster, dead, "after") == "x"
        assert len(cluster.voters()) == 3
        # A paused leader has an unread request. The next leader executes it, and the paused one must not repeat it.
        leader, standby = cluster.leader(), cluster.standbys()[0]
        cluster.pause(leader)
        write(cluster, standby, "once", "x")
        cluster.resume(leader)
        cluster.wait(lambda: cluster.health(leader) == 429, "the node that stood still follows")
        for node in cluster:
            assert cluster.root(node, "GET", "secret/data/once").data["metadata"]["version"] == 1


@pytest.mark.smoke
def test_all_nodes_auto_unseal_after_a_crash_of_the_whole_cluster(tmp_path) -> None:
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        write(cluster, cluster["n0"], "before", "x")
        for node in cluster:
            cluster.kill(node)
        for node in cluster:
            cluster.start(node)
        cluster.wait(lambda: {cluster.health(node) for node in cluster} == {200, 429}, "all nodes are unsealed")
        assert [read(cluster, node, "before") for node in cluster] == ["x"] * 3


def test_node_without_a_quorum_serves_no_request(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv"})
        cluster.root(cluster["n0"], "POST", "secret/a", {"x": "1"})
        for node in cluster.standbys():
            cluster.kill(node)
        survivor = cluster.running()[0]
        cluster.wait(lambda: cluster.health(survivor) in {429, 503}, "the leader has stepped down")
        response = survivor.request("GET", "secret/a", token=cluster.token)
        assert response.status == 503
        assert "majority" in response.body["errors"][0]
        response = survivor.request("POST", "secret/a", {"x": "2"}, cluster.token)
        assert response.status == 503
        cluster.start(next(node for node in cluster if not node.is_running))
        cluster.wait(
            lambda: survivor.request("GET", "secret/a", token=cluster.token).status == 200, "two of three answer"
        )


def test_step_down_seal_and_shutdown_transfer_leadership(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        first = cluster.leader()
        cluster.root(cluster.standbys()[0], "PUT", "sys/step-down")
        second = cluster.leader()
        assert second is not first
        write(cluster, first, "a", 1)
        cluster.root(second, "PUT", "sys/seal")
        assert cluster.health(second) == 503
        third = cluster.leader()
        assert third is not second
        changes = cluster.root(third, "GET", "sys/ha-status?leader_changes=true").data["leader_changes"]
        assert [change["node_id"] for change in changes[:3]] == [third.name, second.name, first.name]
        assert changes[0]["previous_node_id"] == second.name
        write(cluster, first, "a", 2)
        cluster.stop(second)
        cluster.start(second)
        cluster.wait(lambda: cluster.health(second) == 429, "it unsealed itself")
        assert cluster.stop(third) == 0
        fourth = cluster.leader()
        assert fourth is not third
        assert read(cluster, second, "a") == 2


def test_removed_node_stops_serving_and_rejoins_only_with_empty_storage(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        leader = cluster.leader()
        removed = cluster.standbys()[0]
        non_member_response = cluster.root(removed, "POST", "sys/storage/raft/remove-peer", {"server_id": "nobody"})
        assert "not a member" in non_member_response.headers["X-Strongroom-Warning"]
        cluster.root(removed, "POST", "sys/storage/raft/remove-peer", {"server_id": removed.name})
        cluster.wait(lambda: cluster.health(removed) in {503, 530}, "the removed node is sealed")
        assert removed.request("GET", "sys/mounts", token=cluster.token).status == 503
        assert removed.name not in cluster.servers()
        cluster.stop(removed)
        cluster.start(removed)
        cluster.wait(lambda: "removed from its cluster" in removed.log, "it says why")
        assert removed.request("GET", "sys/mounts", token=cluster.token).status == 503
        assert removed.request("GET", "sys/seal-status").body["removed_from_cluster"] is True
        join_response = removed.request("POST", "sys/storage/raft/join", {"leader_api_addr": leader.address})
        assert (join_response.status, "an empty storage directory" in join_response.body["errors"][0]) == (400, True)
        assert "removed_from_cluster" not in leader.request("GET", "sys/seal-status").body
        cluster.stop(removed)
        import shutil

        shutil.rmtree(removed.folder / "data")
        cluster.start(removed)
        cluster.wait(lambda: len(cluster.voters()) == 3, "it votes again")
        # Removing the active node transfers leadership first.
        cluster.root(leader, "POST", "sys/storage/raft/remove-peer", {"server_id": leader.name})
        assert cluster.leader() is not leader
        cluster.wait(lambda: cluster.health(leader) in {503, 530}, "the old leader is sealed")
        assert len(cluster.voters()) == 2


def test_demoted_node_serves_reads_and_can_be_promoted(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        standby = cluster.standbys()[0]
        cluster.root(standby, "POST", "sys/storage/raft/demote", {"server_id": standby.name})
        assert cluster.voters() == {node.name for node in cluster if node is not standby}
        assert standby.request("GET", "sys/mounts", token=cluster.token).status == 200
        state = cluster.root(standby, "GET", "sys/storage/raft/autopilot/state").data
        assert state["non_voters"] == [standby.name]
        assert state["servers"][standby.name]["status"] == "non-voter"
        cluster.root(standby, "POST", "sys/storage/raft/promote", {"server_id": standby.name})
        cluster.wait(lambda: len(cluster.voters()) == 3, "it votes again")
        assert standby.request("POST", "sys/storage/raft/promote", {"server_id": "nobody"}, cluster.token).status == 400
        assert standby.request("POST", "sys/storage/raft/remove-peer", {}, cluster.token).status == 400


def test_learner_that_restarts_empty_catches_up(tmp_path) -> None:
    """Its earlier acknowledgements must not count for its empty log."""
    with running_cluster(tmp_path) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        standby = cluster.standbys()[0]
        cluster.root(standby, "POST", "sys/storage/raft/demote", {"server_id": standby.name})
        for number in range(20):
            write(cluster, cluster.leader(), "a", number)
        cluster.kill(standby)
        cluster.wipe(standby)
        cluster.start(standby)
        cluster.wait(lambda: cluster.health(standby) in {200, 429}, "it is let in again")
        assert read(cluster, standby, "a") == 19


def test_rejoined_node_replays_its_own_removal_without_stopping(tmp_path) -> None:
    """The replayed log includes the node, then excludes it for many entries, then includes it again."""
    with running_cluster(tmp_path) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        removed, leader = cluster.standbys()[0], cluster.leader()
        cluster.root(leader, "POST", "sys/storage/raft/remove-peer", {"server_id": removed.name})
        cluster.wait(lambda: cluster.health(removed) not in {200, 429}, "it is out")
        cluster.stop(removed)
        cluster.wipe(removed)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            written = pool.map(lambda _: write(cluster, leader, "a", "x" * 20000), range(2000))
            assert {response.data["version"] for response in written} == set(range(1, 2001))
        write(cluster, leader, "a", "last")
        cluster.start(removed)
        cluster.wait(lambda: cluster.health(removed) in {200, 429}, "it is let in again")
        assert read(cluster, removed, "a") == "last"


def test_shamir_cluster_rekeys_and_admits_a_node_only_with_the_new_shares(tmp_path) -> None:
    with running_cluster(tmp_path, 3, SHAMIR) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        write(cluster, cluster["n2"], "a", 1)
        started = cluster.root(cluster["n1"], "PUT", "sys/rekey/init", {"secret_shares": 3, "secret_threshold": 2}).body
        for share in cluster.shares[:2]:
            result = cluster.root(
                cluster["n2"], "PUT", "sys/rekey/update", {"key": share, "nonce": started["nonce"]}
            ).body
        assert result["complete"] is True
        old, cluster.shares = cluster.shares, result["keys_base64"]
        cluster.root(cluster["n1"], "PUT", "sys/rotate")
        cluster.root(cluster["n1"], "PUT", "sys/step-down")  # the next active node must have the new keys
        write(cluster, cluster["n2"], "a", 2)
        assert [read(cluster, node, "a") for node in cluster] == [2, 2, 2]
        new = cluster.add()
        cluster.start(new)
        cluster.wait(lambda: cluster.health(new) == 503, "invited")
        status = new.request("GET", "sys/seal-status").body
        assert (status["t"], status["n"], status["sealed"], status["initialized"]) == (2, 3, True, True)
        assert new.request("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1}).status == 400
        for share in old[:2]:
            response = new.request("PUT", "sys/unseal", {"key": share})
        assert response.status == 400
        assert new.name not in cluster.servers()
        cluster.unseal(new)
        cluster.wait(lambda: len(cluster.voters()) == 4, "it votes")
        assert read(cluster, new, "a") == 2


def rekey(cluster: Cluster) -> None:
    """Rekey the cluster and replace its stored shares."""
    started = cluster.root(cluster.leader(), "PUT", "sys/rekey/init", {"secret_shares": 3, "secret_threshold": 2}).body
    for share in cluster.shares[:2]:
        result = cluster.root(
            cluster.leader(), "PUT", "sys/rekey/update", {"key": share, "nonce": started["nonce"]}
        ).body
    cluster.shares = result["keys_base64"]


def test_node_that_missed_rekeys_and_rotations_rejoins(tmp_path) -> None:
    """It unseals its own store with the old shares, and receives the current root key from the other nodes."""
    with running_cluster(tmp_path, 3, SHAMIR) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        offline, shares = cluster.standbys()[0], cluster.shares
        cluster.stop(offline)
        for number in range(2):
            rekey(cluster)
            cluster.root(cluster.leader(), "PUT", "sys/rotate")
            write(cluster, cluster.leader(), "a", number)
        ca_status = cluster.root(cluster.leader(), "GET", "sys/storage/raft/authority").data
        # no node may present a certificate that the offline node cannot trust
        assert ca_status["waiting_for"] == sorted(cluster.nodes)
        cluster.start(offline)
        current_shares, cluster.shares = cluster.shares, shares
        cluster.unseal(offline)
        cluster.shares = current_shares
        cluster.wait(lambda: "root key received" in offline.log, "it has been handed the root key")
        assert read(cluster, offline, "a") == 1
        cluster.wait(
            lambda: not cluster.root(offline, "GET", "sys/storage/raft/authority").data["waiting_for"],
            "all have another certificate",
        )
        cluster.root(cluster.leader(), "PUT", "sys/step-down")
        write(cluster, offline, "a", 2)
        assert [read(cluster, node, "a") for node in cluster] == [2, 2, 2]


def test_member_address_is_updated_when_a_node_restarts_at_another_address(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        moved = cluster.standbys()[0]
        cluster.stop(moved)
        moved.cluster_port = free_port()
        cluster.start(moved)
        new_address = f"127.0.0.1:{moved.cluster_port}"
        cluster.wait(lambda: cluster.servers()[moved.name]["address"] == new_address, "the others know where it is")
        cluster.wait(lambda: len(cluster.voters()) == 3, "it votes again")


def test_node_that_missed_a_rekey_can_become_leader_after_the_leader_crashes(tmp_path) -> None:
    with running_cluster(tmp_path, 3, SHAMIR) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        leader, (missing, other) = cluster.leader(), cluster.standbys()
        cluster.pause(missing)
        rekey(cluster)
        write(cluster, leader, "a", 1)
        cluster.resume(missing)
        cluster.kill(leader)
        cluster.wait(lambda: {cluster.health(missing), cluster.health(other)} == {200, 429}, "another one leads")
        write(cluster, missing, "a", 2)
        cluster.activate(missing)
        write(cluster, other, "a", 3)
        assert [read(cluster, node, "a") for node in (missing, other)] == [3, 3]


def test_manual_join_succeeds_and_invalid_joins_are_rejected(tmp_path) -> None:
    cluster = Cluster(tmp_path, 1)
    try:
        cluster.bootstrap()
        first, second = cluster["n0"], cluster.add()
        cluster.start(second, joins=False)
        for body in ({}, {"leader_api_addr": "ftp://x"}, {"auto_join": "provider=aws x=y"}, {"leader_api_addr": 7}):
            assert second.request("POST", "sys/storage/raft/join", body).status == 400, body
        dead = {"leader_api_addr": f"http://127.0.0.1:{second.cluster_port}"}
        response = second.request("POST", "sys/storage/raft/join", dead)
        assert response.status == 400
        assert "failed to join raft cluster" in response.body["errors"][0]
        joined = second.request("POST", "sys/storage/raft/join", {"leader_api_addr": first.address, "non_voter": True})
        assert joined.body == {"joined": True}
        cluster.wait(lambda: cluster.health(second) == 429, "it is unsealed")
        assert cluster.servers()["n1"]["voter"] is False
        second_join = second.request("POST", "sys/storage/raft/join", {"leader_api_addr": first.address})
        assert second_join.body == {"joined": True}
        # A node with a different seal is rejected.
        other_cluster = Cluster(tmp_path / "other", 1)
        cluster.nodes["stranger"] = node = other_cluster["n0"]
        node.name = "stranger"
        seal, cluster.seal = cluster.seal, other_cluster.seal
        cluster.start(node)
        cluster.seal = seal
        rejected = node.request("POST", "sys/storage/raft/join", {"leader_api_addr": first.address})
        assert rejected.status == 400
        assert "stranger" not in cluster.servers()
        invalid_proof = {"server_id": "x", "challenge": "AAAA", "answer": "AAAA", "cluster_addr": "127.0.0.1:1"}
        assert first.request("POST", "sys/storage/raft/bootstrap/answer", invalid_proof).status == 400
        assert first.request("POST", "sys/storage/raft/bootstrap/challenge", {"server_id": "a b"}).status == 400
    finally:
        cluster.close()


def test_peers_file_reconnects_members_that_all_have_new_addresses(tmp_path) -> None:
    with running_cluster(tmp_path, environment=PATIENT) as cluster:
        cluster.root(cluster.leader(), "POST", "cubbyhole/before", {"value": "1"})
        for node in cluster:
            cluster.kill(node)
            node.port = free_port()
            node.cluster_port = free_port()
        addresses = {node.name: f"{node.host}:{node.cluster_port}" for node in cluster}
        peers = [{"id": name, "address": address} for name, address in addresses.items()]
        for node in cluster:
            (node.data / "peers.json").write_text(json.dumps(peers))
            cluster.start(node)
        for node in cluster:
            cluster.unseal(node)
            cluster.root(node, "POST", "cubbyhole/after", {"value": "2"})
            assert cluster.root(node, "GET", "cubbyhole/before").data == {"value": "1"}
        assert {name: server["address"] for name, server in cluster.servers().items()} == addresses
        cluster.verify_replicas()


def test_member_addresses_have_no_scheme_regardless_of_cluster_addr(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("support.harness.clusters.cluster.CONFIGURATION", CONFIGURATION.replace("https://", "http://"))
    with running_cluster(tmp_path) as cluster:
        expected = {node.name: f"127.0.0.1:{node.cluster_port}" for node in cluster}

        def list_advertised():
            nodes = cluster.root(cluster.leader(), "GET", "sys/ha-status").body["nodes"]
            return {node["cluster_address"] for node in nodes if node["api_address"]}

        cluster.wait(lambda: len(list_advertised()) == 3, "every node has reported its addresses")
        assert list_advertised() == {f"https://{address}" for address in expected.values()}
        assert {name: server["address"] for name, server in cluster.servers().items()} == expected
