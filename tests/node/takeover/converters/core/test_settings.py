"""Quotas, audit devices and settings are converted with their restrictions, or omitted with a reason to act on."""

import pytest
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over

from strongroom_node.takeover.errors import TakeoverFailed

pytestmark = pytest.mark.integration


def test_audit_device_that_the_configuration_does_not_allow_is_reported_as_omitted(tmp_path):
    storage = SourceStorage()
    options = {
        "allowed": {"file_path": f"{tmp_path}/logs/audit.log"},
        "outside": {"file_path": f"{tmp_path}/logs-other/audit.log"},
        "prefix": {"file_path": "stdout", "prefix": "vault"},
        "xml": {"file_path": "stdout", "format": "jsonx"},
        "salt": {"file_path": "stdout"},
    }
    entries = [{"path": f"{name}/", "uuid": name, "type": "file", "options": options[name]} for name in options]
    entries[0]["table"] = "audit-config"
    entries.append({"path": "http/", "type": "http", "options": {"uri": "ftp://user:hunter2@example.com"}})
    storage.put("core/audit", {"entries": entries})
    storage.put("core/local-audit", b"damaged")
    storage.put("audit/salt/salt", b"s" * 65)
    storage.put("audit/disabled/salt", b"s")
    report = plan(storage, tmp_path, f'audit_file_dirs = ["{tmp_path}/logs"]')
    reasons = {path.removeprefix("sys/audit"): reason for path, reason in list_reasons(report).items()}
    assert list(reasons) == ["", "/http/", "/outside/", "/prefix/", "/salt/"]
    assert reasons["/http/"].endswith("vault audit enable -path=NEW http uri=VALUE")
    assert "audit_file_dirs" in reasons["/outside/"]
    assert "allow_audit_log_prefixing" in reasons["/prefix/"]
    assert "hunter2" not in str(report)
    assert (report["items"]["audit_devices"], list(list_reasons(report, "changed"))) == (
        2,
        ["sys/audit/allowed/", "sys/audit/xml/"],
    )
    assert not (tmp_path / "logs").exists()


async def test_quotas_and_settings_that_would_not_apply_are_omitted(tmp_path):
    storage = SourceStorage()
    storage.mount("auth/userpass/", "userpass")
    storage.mount("other/", "unknown")
    storage.namespace("team").mount("kv/", "kv")
    quotas = {
        "old": {"namespace_path": "root"},
        "team": {"namespace_path": "team/", "inheritable": True},
        "nested": {"namespace_path": "team/", "mount_path": "kv/", "path_suffix": "a"},
        "grouped": {"group_by": "entity_then_ip", "secondary_rate": 5, "mount_path": "auth/userpass/"},
        "misgrouped": {"group_by": "token"},
        "omitted": {"mount_path": "other/"},
        "role": {"mount_path": "auth/userpass/", "role": "a"},
    }
    for name, fields in quotas.items():
        storage.put(f"sys/quotas/rate-limit/{name}", {"rate": 100} | fields)
    storage.put("sys/quotas/config", {"rate_limit_exempt_paths": ["kv/", "!kv/a", "kv/a/b", "sys/health"]})
    storage.put("sys/config/cors", {"enabled": 0, "allowed_origins": ["*"]})
    storage.put("sys/uiconfig", {"headers": {"X-A": ["a\r\nX-B: b"]}})
    storage.put("sys/password_policy/broken", {"policy": "length = 1"})
    storage.put("workflows/w", {})
    async with taken_over(storage, tmp_path) as node:
        store = node.core.components.quotas
        rules = {rule.name: (rule.path, rule.inheritable) for rule in map(store.get_rule, store.list_names())}
        assert rules == {
            "old": ("", True),
            "team": ("team/", True),
            "nested": ("team/kv/a", False),
            "grouped": ("auth/userpass/", False),
        }
        assert (store.get_rule("grouped").group_by, store.get_rule("grouped").secondary_rate) == ("entity_then_ip", 5)
        assert store.get_config().rate_limit_exempt_paths == ("sys/health",)
        assert (await node.request("read", "sys/config/cors")).data == {"enabled": False}
    assert list(list_reasons(node.report)) == [
        "other/",
        "sys/config/ui/headers",
        "sys/policies/password/broken",
        *(f"sys/quotas/rate-limit/{name}" for name in ("misgrouped", "omitted", "role")),
        "sys/workflows/manage/w",
    ]


@pytest.mark.parametrize(
    ("condition", "change"),
    [
        ('mfa_methods = ["phone"]', "mfa_methods is enforced"),
        (
            'control_group { factor "a" { identity { group_names = ["a"] approvals = 1 } } }',
            "control_group is enforced",
        ),
        ("control_group {}", "denies all access"),
        pytest.param(f"mfa_methods = {list(map(str, range(65)))}".replace("'", '"'), "65 distinct MFA", id="methods"),
        pytest.param(f'}}\n path "{"a/" * 256}" {{', "tokens that have the policy are denied", id="segments"),
    ],
)
def test_policy_with_a_condition_is_converted_and_reported_as_changed(tmp_path, condition, change):
    storage = SourceStorage()
    storage.put("sys/policy/p", {"Raw": f'path "secret/*" {{ capabilities = ["read"]\n {condition} }}'})
    report = plan(storage, tmp_path)
    assert not list_reasons(report)
    assert change in list_reasons(report, "changed")["sys/policies/acl/p"]


def test_policy_whose_wildcard_gains_a_route_is_reported_as_changed(tmp_path):
    storage = SourceStorage()
    rules = {
        "admin": 'path "sys/*" { capabilities = ["update", "sudo"] } path "sys/step-down" { capabilities = ["deny"] }',
        "writer": 'path "sys/*" { capabilities = ["update"] } path "sys/undo" { capabilities = ["deny"] }',
        "app": 'path "secret/*" { capabilities = ["read"] } path "sys/tools/*" { capabilities = ["update"] }',
    }
    for name, text in rules.items():
        storage.put(f"sys/policy/{name}", {"Raw": text})
    gained = {
        path.rpartition("/")[2]: set(reason.partition("paths that Vault lacks: ")[2].split(", "))
        for path, reason in list_reasons(plan(storage, tmp_path), "changed").items()
        if path.startswith("sys/policies/")
    }
    assert gained.keys() == {"admin", "writer"}
    assert {"sys/move", "sys/undo", "sys/import", "sys/sync"} <= gained["admin"]
    assert "sys/drill" not in gained["admin"], "the deny of its equivalent applies"
    assert {"sys/move", "sys/sync"} <= gained["writer"]
    assert not {"sys/import", "sys/undo"} & gained["writer"]


def test_policies_that_list_differently_together_are_reported_as_changed(tmp_path):
    storage = SourceStorage()
    storage.put("sys/policy/base", {"Raw": 'path "kv/*" { capabilities = ["deny"] }'})
    storage.put("sys/policy/shop", {"Raw": 'path "kv/shop/*" { capabilities = ["list"] }'})
    reason = list_reasons(plan(storage, tmp_path), "changed")["sys/policies/acl/base"]
    assert reason.endswith("can be listed with these rules: kv/* with kv/shop/* of shop")


async def test_policy_keeps_its_expiry_and_its_check_and_set_settings(tmp_path):
    storage = SourceStorage()
    fields = {"Raw": 'path "a" {}', "CASRequired": True, "DataVersion": 7}
    storage.put("sys/policy/current", fields | {"Expiration": "2099-01-01T00:00:00Z"})
    storage.put("sys/policy/expired", fields | {"Expiration": "2001-01-01T00:00:00Z"})
    async with taken_over(storage, tmp_path) as node:
        data = (await node.request("read", "sys/policies/acl/current")).data
        assert (data["expiration"], data["version"], data["cas_required"]) == ("2099-01-01T00:00:00Z", 7, True)
        assert (await node.request("list", "sys/policies/acl")).data["keys"] == ["current", "default", "root"]


def test_policy_whose_name_cannot_be_stored_stops_the_takeover(tmp_path):
    """Its tokens would be converted, and have whatever it denied them."""
    storage = SourceStorage()
    storage.put("sys/policy/" + "a" * 600, {"Raw": 'path "secret/*" { capabilities = ["deny"] }'})
    with pytest.raises(TakeoverFailed, match="sys/policies/acl/aaa"):
        plan(storage, tmp_path)
