"""SCIM on real servers: `scim2-tester` over TLS, standbys, a failover and a secondary site."""

import ssl

import httpx2
import pytest
from support.harness.clients.scim import register_cluster_client
from support.harness.clusters.cluster import Cluster
from support.harness.clusters.kv_cluster import running_tls_cluster
from support.harness.clusters.sites import DR, running_sites
from support.harness.inline_auth import JWT_ROLE, sign_jwt

pytestmark = [pytest.mark.integration, pytest.mark.slow]

USERS = "identity/scim/v2/Users"
HEADERS = {"Content-Type": "application/scim+json"}


def build_patch(*, active):
    return {"Operations": [{"op": "replace", "value": {"active": active}}]}


def prepare_merge(cluster, token, prefix=""):
    """Link a person, and provision them under a new user claim. Return the IDs of both entities."""
    leader = cluster.leader()
    old_id = log_in_with_both_claims(leader, prefix).body["auth"]["entity_id"]
    path = f"{prefix}identity/scim/client/idp/link"
    cluster.root(leader, "PUT", path, {"plan_id": cluster.root(leader, "PUT", path, {}).data["plan_id"]})
    role = JWT_ROLE | {"user_claim": "oid", "claim_mappings": {"sub": "previous_alias"}}
    cluster.root(leader, "PUT", f"{prefix}auth/jwt/role/ci", role)
    return old_id, leader.request("POST", prefix + USERS, {"userName": "oid"}, token, HEADERS).body["id"]


def log_in_with_both_claims(node, prefix=""):
    return node.request("PUT", f"{prefix}auth/jwt/login", {"jwt": sign_jwt("sub", oid="oid")})


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_tls_cluster(tmp_path_factory.mktemp("scim")) as cluster:
        yield cluster


def test_scim2_tester_reports_no_error_through_a_standby_in_a_namespace(cluster):
    # These imports would add six seconds to each collection.
    from scim2_client.engines.httpx2 import SyncSCIMClient
    from scim2_tester import Status, check_server

    cluster.root(cluster.leader(), "PUT", "sys/namespaces/team")
    token = register_cluster_client(cluster, "team/")
    with httpx2.Client(
        base_url=f"{cluster.standbys()[0].tls_address}/v1/team/identity/scim/v2",
        headers={"Authorization": f"Bearer {token}"},
        verify=ssl.create_default_context(cafile=cluster.ca_file),
        trust_env=False,
        timeout=60,
    ) as http_client:
        results = check_server(SyncSCIMClient(http_client), seed=1)
    others = [(each.status.name, each.title, each.reason) for each in results if each.status is not Status.SUCCESS]
    assert [each for each in others if not (each[0] == "SKIPPED" and "/.search" in each[2])] == []
    assert len(results) > 100


def test_deactivated_user_has_no_valid_token_on_any_node_even_after_a_failover_and_reactivation(cluster):
    token = register_cluster_client(cluster)
    leader, standby = cluster.leader(), cluster.standbys()[0]
    path = f"{USERS}/{standby.request('POST', USERS, {'userName': 'ann'}, token, HEADERS).body['id']}"
    user_token = leader.request("PUT", "auth/jwt/login", {"jwt": sign_jwt("ann")}).body["auth"]["client_token"]

    def list_statuses():
        return {node.request("GET", "auth/token/lookup-self", token=user_token).status for node in cluster}

    assert list_statuses() == {200}
    assert standby.request("PATCH", path, build_patch(active=False), token, HEADERS).status == 200
    assert list_statuses() == {403}
    cluster.activate(standby)
    assert leader.request("PATCH", path, build_patch(active=True), token, HEADERS).body["active"] is True
    assert list_statuses() == {403}
    assert leader.request("POST", USERS, {"userName": "Ann"}, token, HEADERS).body["scimType"] == "uniqueness"


def test_login_through_a_standby_merges_the_earlier_entity_once(cluster):
    cluster.root(cluster.leader(), "PUT", "sys/namespaces/claim")
    old_id, user_id = prepare_merge(cluster, register_cluster_client(cluster, "claim/"), "claim/")
    for node in cluster.standbys():
        assert log_in_with_both_claims(node, "claim/").body["auth"]["entity_id"] == user_id
        assert cluster.root(node, "GET", f"claim/identity/entity/id/{user_id}").data["merged_entity_ids"] == [old_id]


def test_secondary_site_serves_reads_redirects_writes_and_provisions_after_its_promotion(tmp_path):
    east, west = Cluster(tmp_path / "east", 1), Cluster(tmp_path / "west", 1)
    with running_sites(east, west) as sites:
        token = register_cluster_client(east)
        path = f"{USERS}/{east.leader().request('POST', USERS, {'userName': 'ann'}, token, HEADERS).body['id']}"
        old_id, user_id = prepare_merge(east, token)
        sites.link()
        sites.succeed(west, DR + "secondary/config", {"serve_reads": True})
        node = west.running()[0]
        west.wait(lambda: west.health(node) == 473, "the secondary serves reads")
        assert node.request("GET", path, token=token).body["userName"] == "ann"
        assert node.request("PATCH", path, build_patch(active=False), token, HEADERS).status == 307
        assert log_in_with_both_claims(node).status == 307
        sites.switch_over(east, west)
        sites.wait_for_state(west, "running")
        assert node.request("GET", f"{USERS}/{old_id}", token=token).status == 200
        assert log_in_with_both_claims(node).body["auth"]["entity_id"] == user_id
        assert node.request("GET", f"{USERS}/{old_id}", token=token).status == 404
        assert node.request("PATCH", path, build_patch(active=False), token, HEADERS).body["active"] is False
        sites.succeed(west, "identity/scim/client/idp?delete-linked-resources=true", method="DELETE")
        west.wait(
            lambda: sites.call(west, "identity/scim/client/idp", method="GET").status == 404, "the client is gone"
        )
