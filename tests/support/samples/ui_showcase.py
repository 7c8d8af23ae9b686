"""More data for `make screenshot`, which would make the tests of the whole UI too slow: people, traffic and operations."""

import math
from pathlib import Path
from typing import Any

from support.harness.clients.browser import API
from support.samples.ui import MARKED_SECRET, create_sample

_ADMINISTRATOR_POLICY = (
    'path "*" {\n  capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"]\n}\n'
)
_SHOP_POLICY = """path "secret/data/shop/+/payments" {
  capabilities = ["read"]
}

path "transit/encrypt/orders" {
  capabilities = ["update"]
}
"""


def _log_in(api: API, name: str, policies: str) -> API:
    api.write(f"auth/userpass/users/{name}", password=MARKED_SECRET, token_policies=policies, token_ttl="8h")
    auth = api.write(f"auth/userpass/login/{name}", password=MARKED_SECRET)["auth"]
    api.write(f"identity/entity/id/{auth['entity_id']}", name=name)
    return API(api.address, auth["client_token"])


def create_showcase(api: API, directory: Path) -> tuple[API, API]:
    """Fill a new cluster, and return the clients of an administrator and of a developer."""
    api.write("sys/audit/file", type="file", options={"file_path": str(directory / "audit.log")})
    api.write("sys/mounts/secret", type="kv-v2", description="Application secrets")
    create_sample(api)
    api.write("sys/policies/acl/admin", policy=_ADMINISTRATOR_POLICY)
    api.write("sys/policies/acl/shop", policy=_SHOP_POLICY)
    api.write("sys/quotas/rate-limit/logins", path="auth/userpass/", rate=50)
    schedule = {"interval": "24h", "retain": 7, "storage_type": "local", "local_max_space": "1GB"}
    api.write("sys/storage/raft/snapshot-auto/config/daily", path_prefix="daily", **schedule)
    administrator, developer = _log_in(api, "maria", "admin"), _log_in(api, "jonas", "team,shop")
    api.write("identity/group", name="checkout-team", policies=["team"])
    for path in ("team/db", "team/db", "team/stripe", "shop/prod/payments", "ci/deploy-key"):
        developer.send("GET", f"secret/data/{path}")
    api.write("sys/mounts/pki-legacy", type="pki", description="The previous CA")
    api.write("pki-legacy/root/generate/internal", common_name="Example Legacy Root", key_type="ec", ttl="744h")
    api.write("pki/issue/web", common_name="api.example.com", ttl="120h")
    return administrator, developer


def fill_series(series: list[dict[str, Any]]) -> None:
    """Replace the counts of `sys/usage/requests` with those of a working day, which a new cluster cannot have."""
    for index, point in enumerate(series):
        requests = round(9000 - 5500 * math.cos(index / 3.8) + 700 * math.sin(index * 2.3))
        point.update(requests=requests, denied=requests // (14 if index % 24 == 15 else 90), logins=requests // 40)
