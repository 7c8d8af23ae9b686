"""The settings below `sys/` and the audit devices survive a takeover."""

import json
import re

import pytest
from support.takeover.estates import estate
from support.takeover.servers import retry

pytestmark = pytest.mark.interop


@estate
def password_policy(source):
    source.post("sys/policies/password/digits", policy='length = 9\nrule "charset" { charset = "0123456789" }')


@estate(root_only=True)
def settings(source):
    source.post("sys/auth/limited", type="approle")
    source.post("sys/mounts/limited", type="kv")
    source.post("sys/quotas/rate-limit/mount", path="limited", rate=1.5, interval="1h", block_interval="2h")
    source.post("sys/quotas/rate-limit/path", path="limited/a/*", rate=2, interval="1h")
    source.post("sys/quotas/rate-limit/role", path="auth/limited", role="app", rate=3)
    source.post("sys/quotas/rate-limit/global", rate=100_000)
    source.post(
        "sys/quotas/config",
        enable_rate_limit_audit_logging=True,
        enable_rate_limit_response_headers=True,
        rate_limit_exempt_paths=["sys/health", "sys/generate-root/*", "limited/free"],
    )
    source.post("sys/config/cors", allowed_origins=["https://a.example.com"], allowed_headers=["X-Custom"])
    source.post("sys/config/auditing/request-headers/X-Trace", hmac=True)
    source.post("sys/config/ui/headers/X-Banner", values=["a", "b"])
    source.post("sys/rotate/config", max_operations=2_000_000, interval="100h", enabled=True)
    paths = [f"sys/quotas/rate-limit/{name}" for name in ("mount", "path", "role", "global")]
    paths += ["sys/quotas/config", "sys/config/cors", "sys/config/auditing/request-headers", "sys/rotate/config"]
    paths += ["sys/config/ui/headers/X-Banner?multivalue=true"]
    if not source.storage:
        paths.append("sys/storage/raft/autopilot/configuration")
        source.post(paths[-1], cleanup_dead_servers=True, min_quorum=3, server_stabilization_time="12s")
    return {path: source.get(path) for path in paths}, source.call("GET", "sys/health")


def test_settings_cluster_name_and_cluster_id_are_unchanged_by_the_takeover(server, settings):
    reads, health = settings
    for path, before in reads.items():
        after = server.get(path)
        for name in before.keys() & after.keys():
            assert after[name] == before[name] or not (after[name] or before[name]), (path, name)
    after = server.call("GET", "sys/health")
    if not server.is_reference:  # a restored Vault reports its former name until it restarts
        assert (after["cluster_name"], after["cluster_id"]) == (health["cluster_name"], health["cluster_id"])
    assert not any(server.list_omitted(prefix) for prefix in ("sys/config", "sys/quotas", "sys/ui", "core/"))


def test_rate_limits_and_their_exemptions_apply_after_the_takeover(server, settings):
    assert [server.status("GET", "limited/a/b") for _ in range(3)] == [404, 404, 429]
    assert [server.status("GET", "limited/free") for _ in range(3)] == [404] * 3


def test_password_policy_generates_passwords_after_the_takeover(server, password_policy):
    assert re.fullmatch(r"\d{9}", server.get("sys/policies/password/digits/generate")["password"])


@estate
def audit_log(source):
    root = source.with_token(source.token, "")
    path = source.directory / "audit.log"
    root.post("sys/audit/log", type="file", description="old", options={"file_path": str(path), "mode": "0640"})
    root.post("sys/audit/unused", type="file", local=True, options={"file_path": "discard"})
    source.post("sys/tools/hash", input="b2xk")
    return path, root.get("sys/audit"), root.post("sys/audit-hash/log", input="b2xk")["data"]["hash"]


def test_audit_device_appends_to_its_log_with_the_same_hashes(server, audit_log):
    path, devices, digest = audit_log
    assert server.with_token(server.token, "").get("sys/audit") == devices
    server.post("sys/tools/hash", input="b2xk")

    def list_requests():
        records = [json.loads(line) for line in path.read_text().splitlines(keepends=True) if line.endswith("\n")]
        requests = [record["request"] for record in records if record["type"] == "request"]
        return [request["data"]["input"] for request in requests if request["path"].endswith("sys/tools/hash")]

    retry(lambda: len(list_requests()) == 2)
    assert list_requests() == [digest, digest]
