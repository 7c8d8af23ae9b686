"""A cluster of real processes, seen by its clients: every node answers, and none of them from old data."""

import base64
import concurrent.futures
import time

import pytest
from support.fakes.authenticator import Authenticator
from support.harness.clusters.cluster import CONFIGURATION, PATIENT, SHAMIR, Cluster, running_cluster
from support.servers.server import free_port

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    """Three nodes for tests that leave them as they were."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), environment=PATIENT) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        yield cluster


def write(cluster: Cluster, node, path: str, value: object, **more):
    return cluster.root(node, "POST", f"secret/data/{path}", {"data": {"value": value}}, **more)


def read(cluster: Cluster, node, path: str, **more):
    return cluster.root(node, "GET", f"secret/data/{path}", **more).data["data"]["value"]


def test_a_write_through_any_node_is_read_at_once_through_every_node(shared: Cluster) -> None:
    for number, writer in enumerate([*shared] * 3):
        write(shared, writer, "turn", number)
        assert [read(shared, reader, "turn") for reader in shared] == [number] * 3


def knows_all(cluster: Cluster, node) -> bool:
    return len(cluster.root(node, "GET", "sys/ha-status").data["nodes"]) == len([*cluster])


def test_one_is_active_and_all_say_who(shared: Cluster) -> None:
    leader = shared.leader()
    shared.wait(lambda: all(knows_all(shared, node) for node in shared), "each standby has told of itself")
    assert sorted(shared.health(node) for node in shared) == [200, 429, 429]
    for node in shared:
        told = node.request("GET", "sys/leader").body
        assert told["leader_address"] == leader.address
        assert told["leader_cluster_address"] == f"https://127.0.0.1:{leader.cluster_port}"
        assert told["is_self"] is (node is leader)
        assert told["ha_enabled"] is True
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


def test_a_revoked_token_is_refused_everywhere_from_that_moment(shared: Cluster) -> None:
    nodes = [*shared]
    for number in range(6):
        revoker = nodes[number % 3]
        token = shared.root(revoker, "POST", "auth/token/create", {"policies": ["default"]}).body["auth"][
            "client_token"
        ]
        assert [node.request("GET", "auth/token/lookup-self", token=token).status for node in nodes] == [200] * 3
        shared.root(revoker, "POST", "auth/token/revoke", {"token": token})
        assert [node.request("GET", "auth/token/lookup-self", token=token).status for node in nodes] == [403] * 3


def test_a_changed_policy_counts_everywhere_from_that_moment(shared: Cluster) -> None:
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


def test_logins_and_limited_tokens_work_through_a_standby(shared: Cluster) -> None:
    standby = shared.standbys()[0]
    shared.root(standby, "POST", "sys/auth/up", {"type": "userpass"})
    shared.root(standby, "POST", "auth/up/users/ann", {"password": "right"})
    assert standby.request("POST", "auth/up/login/ann", {"password": "wrong"}).status == 400
    login = standby.request("POST", "auth/up/login/ann", {"password": "right"})
    assert login.status == 200
    assert standby.request("GET", "auth/token/lookup-self", token=login.body["auth"]["client_token"]).status == 200
    body = {"policies": ["default"], "num_uses": 3}
    token = shared.root(standby, "POST", "auth/token/create", body).body["auth"]["client_token"]
    asked = [node.request("GET", "auth/token/lookup-self", token=token).status for node in [*shared, standby]]
    assert asked == [200, 200, 200, 403]


def test_identity_counts_everywhere_from_that_moment(shared: Cluster) -> None:
    nodes, leader = [*shared], shared.leader()
    shared.root(leader, "POST", "sys/auth/people", {"type": "userpass"})
    shared.root(leader, "POST", "auth/people/users/ann", {"password": "pw"})
    auth = nodes[0].request("POST", "auth/people/login/ann", {"password": "pw"}).body["auth"]
    write(shared, leader, "group", 1)
    rule = 'path "secret/data/group" { capabilities = ["read"] }'
    shared.root(leader, "POST", "sys/policies/acl/members", {"policy": rule})

    def statuses() -> list[int | None]:
        return [node.request("GET", "secret/data/group", token=auth["client_token"]).status for node in nodes]

    for number in range(3):
        for members, expected in (([auth["entity_id"]], 200), ([], 403)):
            changed = {"policies": ["members"], "member_entity_ids": members}
            shared.root(nodes[number], "POST", "identity/group/name/g", changed)
            assert statuses() == [expected] * 3


def test_a_second_factor_is_shown_to_any_node_once(shared: Cluster) -> None:
    nodes, leader = [*shared], shared.leader()
    shared.root(leader, "POST", "sys/auth/guarded", {"type": "userpass"})
    accessor = shared.root(leader, "GET", "sys/auth").data["guarded/"]["accessor"]
    shared.root(leader, "POST", "auth/guarded/users/ann", {"password": "pw"})
    entity = leader.request("POST", "auth/guarded/login/ann", {"password": "pw"}).body["auth"]["entity_id"]
    method = shared.root(leader, "POST", "identity/mfa/method/totp", {"issuer": "x", "period": 3600}).data["method_id"]
    both = {"method_id": method, "entity_id": entity}
    made = shared.root(nodes[1], "POST", "identity/mfa/method/totp/admin-generate", both)
    passcode = Authenticator(made.data["url"], time.time).passcode()
    enforced = {"mfa_method_ids": [method], "auth_method_accessors": [accessor]}
    shared.root(nodes[2], "POST", "identity/mfa/login-enforcement/guarded", enforced)
    answers = []
    for first, second in ((0, 1), (1, 2), (2, 0)):
        auth = nodes[first].request("POST", "auth/guarded/login/ann", {"password": "pw"}).body["auth"]
        shown = {"mfa_request_id": auth["mfa_requirement"]["mfa_request_id"], "mfa_payload": {method: [passcode]}}
        answers.append(nodes[second].request("POST", "sys/mfa/validate", shown).status)
    assert answers == [200, 403, 403]


def test_wrapping_and_cubbyholes_work_through_any_node(shared: Cluster) -> None:
    nodes = [*shared]
    write(shared, nodes[0], "wrapped", "inside")
    for wrapper, unwrapper in zip(nodes, [*nodes[1:], nodes[0]], strict=True):
        answer = shared.root(wrapper, "GET", "secret/data/wrapped", headers={"X-Vault-Wrap-TTL": "60"})
        token = answer.body["wrap_info"]["token"]
        assert unwrapper.request("POST", "sys/wrapping/lookup", {"token": token}).status == 200
        inner = unwrapper.request("POST", "sys/wrapping/unwrap", token=token)
        assert inner.data["data"]["value"] == "inside"
        assert wrapper.request("POST", "sys/wrapping/unwrap", token=token).status == 400
        shared.root(wrapper, "POST", "cubbyhole/mine", {"a": wrapper.name})
        assert shared.root(unwrapper, "GET", "cubbyhole/mine").data == {"a": wrapper.name}


def test_a_client_that_wants_no_forwarding_is_redirected(shared: Cluster) -> None:
    leader, standby = shared.leader(), shared.standbys()[0]
    wish = {"X-Vault-No-Request-Forwarding": "1"}
    answer = standby.request("POST", "secret/data/direct?x=1", {"data": {"value": 1}}, shared.token, wish)
    assert answer.status == 307
    assert answer.headers["Location"] == f"{leader.address}/v1/secret/data/direct?x=1"
    assert leader.request("GET", "secret/data/direct", token=shared.token).status == 404
    write(shared, leader, "direct", 2, headers=wish)
    assert read(shared, standby, "direct", headers=wish) == 2  # a read it can answer itself


def test_what_a_write_was_told_can_be_asked_for(shared: Cluster) -> None:
    leader, standby = shared.leader(), shared.standbys()[0]
    for writer in (leader, standby):
        index = write(shared, writer, "indexed", writer.name).headers["X-Vault-Index"]
        for reader in shared:
            assert read(shared, reader, "indexed", headers={"X-Vault-Index": index}) == writer.name
    version, cluster_id, number, other, _ = base64.b64decode(index).decode().split(":")
    assert (version, other) == ("v1", "0")
    state = f"v1:{cluster_id}:{int(number) + 100_000}:0"
    import zlib

    beyond = base64.b64encode(f"{state}:{zlib.crc32(state.encode()):08x}".encode()).decode()
    late = standby.request("GET", "secret/data/indexed", token=shared.token, headers={"X-Vault-Index": beyond})
    assert late.status == 412
    for value in ("x", "", "djE6", base64.b64encode(b"v1:a:b:c:d").decode(), "9" * 2000):
        bad = standby.request("GET", "secret/data/indexed", token=shared.token, headers={"X-Vault-Index": value})
        assert bad.status == 400, value
    assert "X-Vault-Index" not in shared.root(standby, "GET", "secret/data/indexed").headers


def test_refusals_come_back_as_the_active_node_gave_them(shared: Cluster) -> None:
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
        answers = [node.request(method, path, body, token) for node in (leader, standby)]
        assert answers[0].status == answers[1].status >= 400, path
        assert answers[0].body == answers[1].body, path


def test_check_and_set_through_standbys_lets_exactly_one_through(shared: Cluster) -> None:
    nodes = [*shared]
    write(shared, nodes[0], "cas", 0)
    for version in range(1, 4):
        body = {"data": {"value": version}, "options": {"cas": version}}
        with concurrent.futures.ThreadPoolExecutor(9) as pool:
            asked = [pool.submit(node.request, "POST", "secret/data/cas", body, shared.token) for node in nodes * 3]
            statuses = sorted(each.result().status for each in asked)
        assert statuses == [200] + [400] * 8
        assert [read(shared, node, "cas") for node in nodes] == [version] * 3


def test_what_is_about_one_node_is_not_forwarded(shared: Cluster) -> None:
    for node in shared:
        metrics = shared.root(node, "GET", "sys/metrics").body
        gauges = {gauge["Name"].rpartition(".")[2]: gauge["Value"] for gauge in metrics["Gauges"]}
        assert gauges["unsealed"] == 1
        assert node.request("GET", "sys/seal-status").body["sealed"] is False
        sanitized = shared.root(node, "GET", "sys/config/state/sanitized").data
        assert sanitized["api_addr"] == node.address


def test_every_node_may_hold_a_ceremony_of_the_active_one(shared: Cluster) -> None:
    standby = shared.standbys()[0]
    begun = standby.request("PUT", "sys/generate-root/attempt", {})
    assert begun.status == 200
    for node in shared:
        assert node.request("GET", "sys/generate-root/attempt").body["nonce"] == begun.body["nonce"]
    assert standby.request("DELETE", "sys/generate-root/attempt").status == 204
    assert shared.leader().request("GET", "sys/generate-root/attempt").body["started"] is False


def test_the_private_key_of_the_cluster_is_out_of_reach(tmp_path) -> None:
    with running_cluster(tmp_path, 1, extra="raw_storage_endpoint = true\n") as cluster:
        node = cluster["n0"]
        listed = cluster.root(node, "GET", "sys/raw/core?list=true").data["keys"]
        assert "raft/" in listed
        assert node.request("GET", "sys/raw/core/raft/authorities", token=cluster.token).status == 400
        assert node.request("GET", "sys/raw/core/keyring/root-key", token=cluster.token).status == 400


# --- life


def test_the_leader_dies_and_nothing_that_was_acknowledged_is_lost(tmp_path) -> None:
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
        # One that stands still has a request and does not know it: the next leader carries it out, and nobody again.
        leader, standby = cluster.leader(), cluster.standbys()[0]
        cluster.pause(leader)
        write(cluster, standby, "once", "x")
        cluster.resume(leader)
        cluster.wait(lambda: cluster.health(leader) == 429, "the node that stood still follows")
        for node in cluster:
            assert cluster.root(node, "GET", "secret/data/once").data["metadata"]["version"] == 1


def test_a_node_without_a_majority_answers_nothing(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv"})
        cluster.root(cluster["n0"], "POST", "secret/a", {"x": "1"})
        for node in cluster.standbys():
            cluster.kill(node)
        alone = cluster.running()[0]
        cluster.wait(lambda: cluster.health(alone) in {429, 503}, "the leader has stepped down")
        answer = alone.request("GET", "secret/a", token=cluster.token)
        assert answer.status == 503
        assert "majority" in answer.body["errors"][0]
        answer = alone.request("POST", "secret/a", {"x": "2"}, cluster.token)
        assert answer.status == 503
        cluster.start(next(node for node in cluster if not node.is_running))
        cluster.wait(lambda: alone.request("GET", "secret/a", token=cluster.token).status == 200, "two of three answer")


def test_step_down_seal_and_restart_hand_leadership_over(tmp_path) -> None:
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
        write(cluster, first, "a", 2)
        cluster.stop(second)
        cluster.start(second)
        cluster.wait(lambda: cluster.health(second) == 429, "it unsealed itself")
        assert cluster.stop(third) == 0
        fourth = cluster.leader()
        assert fourth is not third
        assert read(cluster, second, "a") == 2


def test_a_removed_node_stops_serving_and_comes_back_only_empty(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        leader = cluster.leader()
        removed = cluster.standbys()[0]
        nobody = cluster.root(removed, "POST", "sys/storage/raft/remove-peer", {"server_id": "nobody"})
        assert "not a member" in nobody.headers["X-Strongroom-Warning"]
        cluster.root(removed, "POST", "sys/storage/raft/remove-peer", {"server_id": removed.name})
        cluster.wait(lambda: cluster.health(removed) in {503, 530}, "the removed node is sealed")
        assert removed.request("GET", "sys/mounts", token=cluster.token).status == 503
        assert removed.name not in cluster.servers()
        cluster.stop(removed)
        cluster.start(removed)
        cluster.wait(lambda: "removed from its cluster" in removed.log, "it says why")
        assert removed.request("GET", "sys/mounts", token=cluster.token).status == 503
        assert removed.request("GET", "sys/seal-status").body["removed_from_cluster"] is True
        again = removed.request("POST", "sys/storage/raft/join", {"leader_api_addr": leader.address})
        assert (again.status, "an empty storage directory" in again.body["errors"][0]) == (400, True)
        assert "removed_from_cluster" not in leader.request("GET", "sys/seal-status").body
        cluster.stop(removed)
        import shutil

        shutil.rmtree(removed.folder / "data")
        cluster.start(removed)
        cluster.wait(lambda: len(cluster.voters()) == 3, "it votes again")
        # The active node, too: another one takes over first.
        cluster.root(leader, "POST", "sys/storage/raft/remove-peer", {"server_id": leader.name})
        assert cluster.leader() is not leader
        cluster.wait(lambda: cluster.health(leader) in {503, 530}, "the old leader is sealed")
        assert len(cluster.voters()) == 2


def test_non_voters_and_demotion(tmp_path) -> None:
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


def test_a_learner_that_comes_back_empty_is_caught_up(tmp_path) -> None:
    """What it acknowledged before is not taken for what it has now."""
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


def test_a_node_that_comes_back_passes_through_the_time_when_it_was_removed(tmp_path) -> None:
    """The log that it reads names it, then does not for long, then does again."""
    with running_cluster(tmp_path) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        removed, leader = cluster.standbys()[0], cluster.leader()
        cluster.root(leader, "POST", "sys/storage/raft/remove-peer", {"server_id": removed.name})
        cluster.wait(lambda: cluster.health(removed) not in {200, 429}, "it is out")
        cluster.stop(removed)
        cluster.wipe(removed)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            written = pool.map(lambda _: write(cluster, leader, "a", "x" * 20000), range(2000))
            assert {answer.data["version"] for answer in written} == set(range(1, 2001))
        write(cluster, leader, "a", "last")
        cluster.start(removed)
        cluster.wait(lambda: cluster.health(removed) in {200, 429}, "it is let in again")
        assert read(cluster, removed, "a") == "last"


def test_a_cluster_that_is_unsealed_by_shares(tmp_path) -> None:
    """Join, rekey while all are unsealed, and a new node afterwards."""
    with running_cluster(tmp_path, 3, SHAMIR) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        write(cluster, cluster["n2"], "a", 1)
        begun = cluster["n1"].request("PUT", "sys/rekey/init", {"secret_shares": 3, "secret_threshold": 2}).body
        for share in cluster.shares[:2]:
            done = cluster["n2"].request("PUT", "sys/rekey/update", {"key": share, "nonce": begun["nonce"]}).body
        assert done["complete"] is True
        old, cluster.shares = cluster.shares, done["keys_base64"]
        cluster.root(cluster["n1"], "PUT", "sys/rotate")
        cluster.root(cluster["n1"], "PUT", "sys/step-down")  # whoever takes over has the new keys
        write(cluster, cluster["n2"], "a", 2)
        assert [read(cluster, node, "a") for node in cluster] == [2, 2, 2]
        new = cluster.add()
        cluster.start(new)
        cluster.wait(lambda: cluster.health(new) == 503, "invited")
        status = new.request("GET", "sys/seal-status").body
        assert (status["t"], status["n"], status["sealed"], status["initialized"]) == (2, 3, True, True)
        assert new.request("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1}).status == 400
        for share in old[:2]:
            wrong = new.request("PUT", "sys/unseal", {"key": share})
        assert wrong.status == 400
        assert new.name not in cluster.servers()
        cluster.unseal(new)
        cluster.wait(lambda: len(cluster.voters()) == 4, "it votes")
        assert read(cluster, new, "a") == 2


def rekeyed(cluster: Cluster) -> None:
    """Other shares, in the place of the old ones."""
    begun = cluster.root(cluster.leader(), "PUT", "sys/rekey/init", {"secret_shares": 3, "secret_threshold": 2}).body
    for share in cluster.shares[:2]:
        done = cluster.root(cluster.leader(), "PUT", "sys/rekey/update", {"key": share, "nonce": begun["nonce"]}).body
    cluster.shares = done["keys_base64"]


def test_a_node_that_was_down_over_rekeys_and_rotations_comes_back(tmp_path) -> None:
    """It opens its own copy with the shares of then, and is handed today's root key by the others."""
    with running_cluster(tmp_path, 3, SHAMIR) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        away, shares = cluster.standbys()[0], cluster.shares
        cluster.stop(away)
        for number in range(2):
            rekeyed(cluster)
            cluster.root(cluster.leader(), "PUT", "sys/rotate")
            write(cluster, cluster.leader(), "a", number)
        told = cluster.root(cluster.leader(), "GET", "sys/storage/raft/authority").data
        assert told["waiting_for"] == sorted(cluster.nodes)  # nobody may show what the one that is away cannot trust
        cluster.start(away)
        newest, cluster.shares = cluster.shares, shares
        cluster.unseal(away)
        cluster.shares = newest
        cluster.wait(lambda: "root key received" in away.log, "it has been handed the root key")
        assert read(cluster, away, "a") == 1
        cluster.wait(
            lambda: not cluster.root(away, "GET", "sys/storage/raft/authority").data["waiting_for"],
            "all have another certificate",
        )
        cluster.root(cluster.leader(), "PUT", "sys/step-down")
        write(cluster, away, "a", 2)
        assert [read(cluster, node, "a") for node in cluster] == [2, 2, 2]


def test_a_member_that_is_started_at_another_address_is_followed(tmp_path) -> None:
    with running_cluster(tmp_path) as cluster:
        moved = cluster.standbys()[0]
        cluster.stop(moved)
        moved.cluster_port = free_port()
        cluster.start(moved)
        there = f"127.0.0.1:{moved.cluster_port}"
        cluster.wait(lambda: cluster.servers()[moved.name]["address"] == there, "the others know where it is")
        cluster.wait(lambda: len(cluster.voters()) == 3, "it votes again")


def test_a_node_that_missed_a_rekey_leads_when_the_one_that_made_it_dies(tmp_path) -> None:
    with running_cluster(tmp_path, 3, SHAMIR) as cluster:
        cluster.root(cluster["n0"], "POST", "sys/mounts/secret", {"type": "kv", "options": {"version": "2"}})
        leader, (missing, other) = cluster.leader(), cluster.standbys()
        cluster.pause(missing)
        rekeyed(cluster)
        write(cluster, leader, "a", 1)
        cluster.resume(missing)
        cluster.kill(leader)
        cluster.wait(lambda: {cluster.health(missing), cluster.health(other)} == {200, 429}, "another one leads")
        write(cluster, missing, "a", 2)
        cluster.activate(missing)
        write(cluster, other, "a", 3)
        assert [read(cluster, node, "a") for node in (missing, other)] == [3, 3]


def test_joining_by_hand_and_what_is_refused(tmp_path) -> None:
    cluster = Cluster(tmp_path, 1)
    try:
        cluster.found()
        first, second = cluster["n0"], cluster.add()
        cluster.start(second, joins=False)
        for body in ({}, {"leader_api_addr": "ftp://x"}, {"auto_join": "provider=aws x=y"}, {"leader_api_addr": 7}):
            assert second.request("POST", "sys/storage/raft/join", body).status == 400, body
        dead = {"leader_api_addr": f"http://127.0.0.1:{second.cluster_port}"}
        answer = second.request("POST", "sys/storage/raft/join", dead)
        assert answer.status == 400
        assert "failed to join raft cluster" in answer.body["errors"][0]
        joined = second.request("POST", "sys/storage/raft/join", {"leader_api_addr": first.address, "non_voter": True})
        assert joined.body == {"joined": True}
        cluster.wait(lambda: cluster.health(second) == 429, "it is unsealed")
        assert cluster.servers()["n1"]["voter"] is False
        again = second.request("POST", "sys/storage/raft/join", {"leader_api_addr": first.address})
        assert again.body == {"joined": True}
        # A stranger with another seal is told that, and comes no further.
        stranger = Cluster(tmp_path / "other", 1)
        cluster.nodes["stranger"] = node = stranger["n0"]
        node.name = "stranger"
        seal, cluster.seal = cluster.seal, stranger.seal
        cluster.start(node)
        cluster.seal = seal
        refused = node.request("POST", "sys/storage/raft/join", {"leader_api_addr": first.address})
        assert refused.status == 400
        assert "stranger" not in cluster.servers()
        bad = {"server_id": "x", "challenge": "AAAA", "answer": "AAAA", "cluster_addr": "127.0.0.1:1"}
        assert first.request("POST", "sys/storage/raft/bootstrap/answer", bad).status == 400
        assert first.request("POST", "sys/storage/raft/bootstrap/challenge", {"server_id": "a b"}).status == 400
    finally:
        cluster.close()


def test_members_have_no_scheme_in_their_address_whatever_cluster_addr_has(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("support.harness.clusters.cluster.CONFIGURATION", CONFIGURATION.replace("https://", "http://"))
    with running_cluster(tmp_path) as cluster:
        expected = {node.name: f"127.0.0.1:{node.cluster_port}" for node in cluster}

        def list_advertised():
            nodes = cluster.root(cluster.leader(), "GET", "sys/ha-status").body["nodes"]
            return {node["cluster_address"] for node in nodes if node["api_address"]}

        cluster.wait(lambda: len(list_advertised()) == 3, "every node has reported its addresses")
        assert list_advertised() == {f"https://{address}" for address in expected.values()}
        assert {name: server["address"] for name, server in cluster.servers().items()} == expected
