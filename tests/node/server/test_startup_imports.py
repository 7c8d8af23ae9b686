"""A starting server imports only what its configuration uses, so that each new plugin costs the others nothing."""

import re

import pytest
from support.harness.clusters.cluster import running_cluster

pytestmark = [pytest.mark.integration, pytest.mark.real_exec]

IN_USE = {
    "engines": {"registry", "cubbyhole", "identity", "kv"},  # two are always mounted, and tools below sys/ build on KV
    "auth": {"registry"},
    "seals": {"registry", "metered", "stanza", "references", "deferred", "seal_set", "shamir", "static"},
    "storages": {"registry", "member", "raft_settings", "raft", "vault_data"},
}
UNUSED = (
    *("strongroom_cluster.database", "strongroom_node.agent", "strongroom_node.recovery.verification.checks"),
    *(f"strongroom_node.sdk.{name}" for name in ("acme", "aws", "cloud", "kubernetes", "ldap")),
    "strongroom_node.server.acme",
    *("azure", "boto3", "botocore", "google", "ldap3", "pkcs11", "psycopg", "pymysql", "redis", "requests"),
    *("strongroom_node.broker", "pymongo", "rich", "wsproto", "yaml"),
)


def test_startup_imports_no_unused_plugin_or_library(tmp_path):
    with running_cluster(tmp_path, 1, extra="workers = 0", environment={"PYTHONVERBOSE": "1"}) as cluster:
        cluster.root(cluster.leader(), "GET", "sys/problems")  # waits for a scan of the mounts
        modules = set(re.findall(r"^import '([\w.]+)' #", cluster.leader().log, re.MULTILINE))
    assert "strongroom_node.storages.raft" in modules
    for package, names in IN_USE.items():
        assert {module.split(".")[2] for module in modules if module.startswith(f"strongroom_node.{package}.")} <= names
    assert modules & set(UNUSED) == set()
