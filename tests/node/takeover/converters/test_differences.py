"""The plan names the items that the table's differences affect."""

from support.takeover.storage import SourceStorage, list_reasons, plan


def test_items_that_behave_differently_are_reported_even_if_unused(tmp_path):
    storage = SourceStorage()
    storage.mount("auth/approle/", "approle", accessor="auth_approle_1")
    storage.mount("kv/", "kv")
    for name, key in (("affected", "team"), ("plain", "role_name")):
        path = "kv/{{identity.entity.aliases.auth_approle_1.metadata." + key + "}}"
        storage.put(f"sys/policy/{name}", {"Version": 2, "Raw": f'path "{path}" {{ capabilities = ["read"] }}'})
    for name, suffix in (("affected", "a"), ("plain", "a/*")):
        storage.put(f"sys/quotas/rate-limit/{name}", {"rate": 1, "mount_path": "kv/", "path_suffix": suffix})
    storage.put("sys/quotas/config", {"rate_limit_exempt_paths": ["kv/b", "kv/c/", "sys/generate-root/attempt"]})
    storage.put("sys/token/roles/affected", {"token_num_uses": 1})
    storage.put("sys/token/roles/plain", {})
    report = plan(storage, tmp_path)
    for text, prefix in (
        ("secret ID's metadata", "sys/policies/acl"),
        ("counts a listing", "sys/quotas/rate-limit"),
        ("batch tokens", "auth/token/roles"),
    ):
        assert [entry["path"] for entry in report["changed"] if text in entry["reason"]] == [f"{prefix}/affected"]
    assert list_reasons(report, "changed")["sys/quotas/config"].endswith(": kv/b")
