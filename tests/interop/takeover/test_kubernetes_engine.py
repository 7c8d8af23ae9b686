"""The configuration, roles and leases of a Kubernetes mount survive a takeover, with a real API server."""

import json
from types import SimpleNamespace

import pytest
from support.servers.real_services import running_kubernetes
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = [pytest.mark.interop, pytest.mark.slow]

RBAC = "/apis/rbac.authorization.k8s.io/v1"
RULES = [{"apiGroups": [""], "resources": ["namespaces"], "verbs": ["get"]}]
ROLES = {
    "existing": {"service_account_name": "app", "token_default_audiences": ["a"]},
    "bound": {"kubernetes_role_name": "reader", "extra_labels": {"a": "b"}, "extra_annotations": {"c": "d"}},
    "generated": {"generated_role_rules": json.dumps({"rules": RULES})},
    "cluster": {"generated_role_rules": json.dumps({"rules": RULES}), "kubernetes_role_type": "ClusterRole"},
}


def list_leased_objects(api):
    collections = [
        f"{RBAC}/{scope}role{kind}s" for scope in ("cluster", "namespaces/team/") for kind in ("", "binding")
    ]
    paths = [*collections, "/api/v1/namespaces/team/serviceaccounts"]
    names = {(path, item["metadata"]["name"]) for path in paths for item in api.call("GET", path)[1]["items"]}
    return {(path, name) for path, name in names if name.startswith("old-")}


@estate
def cluster(source):
    api = source.enter(running_kubernetes())
    api.create("/api/v1/namespaces", "team")
    api.create_account("team", "app")
    api.create(f"{RBAC}/namespaces/team/roles", "reader", rules=RULES)
    source.post("sys/mounts/k8s", type="kubernetes")
    source.post(
        "k8s/config",
        kubernetes_host=api.address,
        kubernetes_ca_cert=api.ca_pem,
        service_account_jwt=api.create_engine_account("team"),
        disable_local_ca_jwt=True,
    )
    leases = []
    for name, fields in ROLES.items():
        source.post(
            f"k8s/roles/{name}",
            allowed_kubernetes_namespaces="team",
            allowed_kubernetes_namespace_selector='{"matchLabels": {"a": "b"}}',
            token_default_ttl="1h",
            token_max_ttl="9h",
            name_template="old-{{random 8 | lowercase}}",
            **fields,
        )
        body = {"kubernetes_namespace": "team", "cluster_role_binding": name == "cluster"}
        leases.append(source.post(f"k8s/creds/{name}", **body)["lease_id"])
    reads = {path: source.get(path) for path in ("k8s/config", *(f"k8s/roles/{name}" for name in ROLES))}
    return SimpleNamespace(api=api, reads=reads, leases=leases, objects=list_leased_objects(api))


def test_roles_issue_tokens_only_in_their_namespaces(server, cluster):
    assert_same_reads(server, cluster.reads)
    assert server.list_omitted("k8s/") == {}
    token = server.post("k8s/creds/generated", kubernetes_namespace="team")["data"]["service_account_token"]
    assert token.count(".") == 2
    assert server.status("POST", "k8s/creds/generated", kubernetes_namespace="default") == 400


def test_revocation_deletes_the_created_objects_and_no_other(server, cluster):
    assert len(cluster.objects & list_leased_objects(cluster.api)) == 8
    for lease_id in cluster.leases:
        server.post("sys/leases/revoke", lease_id=lease_id, sync=True)
    assert not cluster.objects & list_leased_objects(cluster.api)
    assert cluster.api.call("GET", "/api/v1/namespaces/team/serviceaccounts/app")[0] == 200
    assert cluster.api.call("GET", f"{RBAC}/namespaces/team/roles/reader")[0] == 200
