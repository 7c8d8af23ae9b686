"""More data for `make screenshot`, which would make the tests of the whole UI too slow: people, traffic and operations."""

import math
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from support.fakes.plugin import install_fake_plugin
from support.harness.clients.browser import API
from support.samples.ui.examples import MARKED_SECRET, create_sample

from strongroom_node.takeover.report import Report, SourceInfo

_ADMINISTRATOR_POLICY = (
    'path "*" {\n  capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"]\n}\n'
)
_SHOP_POLICY = """path "secret/data/shop/+/payments" {
  capabilities = ["read"]
}

path "transit/encrypt/orders" {
  capabilities = ["update"]
}

path "secret/data/shop/prod/orders" {
  capabilities = ["read"]
  control_group {
    factor "review" {
      identity {
        group_names = ["security"]
        approvals   = 1
      }
    }
  }
}
"""


def _log_in(api: API, name: str, policies: str) -> API:
    api.write(f"auth/userpass/users/{name}", password=MARKED_SECRET, token_policies=policies, token_ttl="8h")
    auth = api.write(f"auth/userpass/login/{name}", password=MARKED_SECRET)["auth"]
    api.write(f"identity/entity/id/{auth['entity_id']}", name=name)
    return API(api.address, auth["client_token"])


def _create_groups(api: API, administrator: API, developer: API) -> None:
    for name, policy, member in (("security", "admin", administrator), ("checkout-team", "team", developer)):
        entity = member.read("auth/token/lookup-self")["entity_id"]
        api.write("identity/group", name=name, policies=[policy], member_entity_ids=[entity])
    method = api.write("identity/mfa/method/totp", issuer="Example", method_name="authenticator")["data"]["method_id"]
    security = api.read("identity/group/name/security")
    api.write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=security["member_entity_ids"][0])
    api.write("identity/mfa/login-enforcement/security", mfa_method_ids=[method], identity_group_ids=[security["id"]])


def _create_namespaces(api: API) -> None:
    for name, mounts_max in (("analytics", 5), ("checkout", 10), ("platform", 20)):
        api.write(f"sys/namespaces/{name}", custom_metadata={"owner": f"{name}@example.com"})
        api.write(f"sys/quotas/namespace/{name}", max_mounts=mounts_max, max_leases=5000, max_bytes=256 << 20)
        api.write(f"{name}/sys/mounts/secret", type="kv-v2")
    api.write("checkout/sys/namespaces/staging")


def _create_integrations(api: API, plugin_directory: Path, key_vault: dict[str, str]) -> None:
    plugin = install_fake_plugin(plugin_directory, "vault-plugin-secrets-acme")
    for version in ("v1.4.2", "v1.5.0"):
        catalog_entry = {"command": plugin.command, "sha256": plugin.sha256, "args": ["secret"], "version": version}
        api.write("sys/plugins/catalog/secret/acme", **catalog_entry)
    api.write("sys/sync/destinations/azure-kv/shop", **key_vault)
    for name in ("shop/prod/orders", "shop/prod/payments"):
        api.write("sys/sync/destinations/azure-kv/shop/associations/set", mount="secret", secret_name=name)
    api.write("sys/events/webhooks/approvals", url=f"{api.address}/hooks/approvals", event_types=["control-group/*"])


def create_showcase(api: API, directory: Path, key_vault: dict[str, str]) -> tuple[API, API]:
    """Fill a new cluster, and return the clients of an administrator and of a developer.

    `directory` takes the audit log and has the cluster's `plugins` directory. `key_vault` configures a sync destination.
    """
    api.write("sys/audit/file", type="file", options={"file_path": str(directory / "audit.log")})
    api.write("sys/mounts/secret", type="kv-v2", description="Application secrets")
    create_sample(api)
    api.write("sys/policies/acl/admin", policy=_ADMINISTRATOR_POLICY)
    api.write("sys/policies/acl/shop", policy=_SHOP_POLICY)
    api.write("sys/quotas/rate-limit/logins", path="auth/userpass/", rate=50)
    schedule = {"interval": "24h", "retain": 7, "storage_type": "local", "local_max_space": "1GB"}
    api.write("sys/storage/raft/snapshot-auto/config/daily", path_prefix="daily", **schedule)
    administrator, developer = _log_in(api, "maria", "admin"), _log_in(api, "jonas", "team,shop")
    _create_groups(api, administrator, developer)
    _create_namespaces(api)
    for path in ("team/db", "team/db", "team/stripe", "shop/prod/payments", "ci/deploy-key", "shop/prod/orders"):
        developer.send("GET", f"secret/data/{path}")
    api.write("sys/mounts/pki-legacy", type="pki", description="The previous CA")
    api.write("pki-legacy/root/generate/internal", common_name="Example Legacy Root", key_type="ec", ttl="744h")
    issued_at = f"{datetime.now(UTC) - timedelta(days=85):%Y-%m-%dT%H:%M:%SZ}"  # so that its renewal is due
    api.write("pki/roles/web", **api.read("pki/roles/web") | {"allow_backdating": True})
    api.write("pki/issue/web", common_name="api.example.com", ttl="120h", not_before=issued_at)
    _create_integrations(api, directory / "plugins", key_vault)
    return administrator, developer


def build_takeover(omitted_path: str = "kmip/") -> dict[str, Any]:
    """Build the data of `sys/takeover` for a cluster that is on hold, which a new cluster cannot have."""
    report = Report()
    report.items.update({"kv secrets": 18_204, "mounts": 14, "policies": 87, "tokens": 3120, "leases": 412})
    report.add_omission(omitted_path, "the engine type kmip is not supported")
    for number in range(25):
        report.add_omission(f"sys/policies/egp/rule-{number}", "Sentinel policies are not supported")
    report.add_change("pki/", "CRLs are rebuilt at the first start")
    report.expired_leases.update({"database/": 12, "aws/": 3})
    report.add_rotation(1_700_000_000)
    records = {"total": 61_230, "carried": 60_105, "obsolete": 1099, "omitted": 26}
    times = {"converted_at": "2026-01-02T03:04:05Z", "activated_at": None}
    return {"state": "held", **times, **report.describe(SourceInfo("Vault", "1.19.5", "prod", 9), records)}


def fill_series(series: list[dict[str, Any]]) -> None:
    """Replace the counts of `sys/usage/requests` with those of a working day, which a new cluster cannot have."""
    for index, point in enumerate(series):
        requests = round(9000 - 5500 * math.cos(index / 3.8) + 700 * math.sin(index * 2.3))
        point.update(requests=requests, denied=requests // (14 if index % 24 == 15 else 90), logins=requests // 40)
