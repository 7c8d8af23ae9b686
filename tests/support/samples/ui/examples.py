"""The data behind the `examples` of the web UI's page registry, and behind its screenshot."""

from support.harness.clients.browser import API
from support.samples.ui.engines import create_database, create_external_key

MARKED_SECRET = "marked-s3cret-value"
"""Part of every secret value, so that tests can search for leaks."""

LONG_NAME = "customer_identity_reconciliation_production_europe_west"

POLICY = """# The secrets of the team, and its certificates.
path "secret/data/team/*" {
  capabilities = ["create", "read", "update"]
}

path "secret/metadata/team/*" {
  capabilities = ["list", "read"]
}

path "pki/issue/web" {
  capabilities = ["update"]
}
"""


def create_sample(api: API) -> None:
    """Fill a dev server."""
    database = {"host": "db.internal", "username": "orders", "password": f"{MARKED_SECRET}-1"}
    api.write("secret/data/team/db", data=database)
    api.write("secret/data/team/db", data={**database, "password": f"{MARKED_SECRET}-2", "pool_size": 10})
    api.write("secret/data/team/db", data={**database, "password": f"{MARKED_SECRET}-3", "sslmode": "verify-full"})
    api.write("secret/metadata/team/db", custom_metadata={"owner": "payments"})
    for name in ("team/stripe", "team/staging/db", "ci/deploy-key", "smtp"):
        api.write(f"secret/data/{name}", data={"token": MARKED_SECRET})
    for stage in ("dev", "staging", "prod"):
        secret = f"{MARKED_SECRET}-{stage}"
        webhook = {} if stage == "prod" else {"webhook_secret": secret}
        api.write(f"secret/data/shop/{stage}/orders", data={"password": secret, "port": 5432, "username": "shop"})
        api.write(f"secret/data/shop/{stage}/payments", data={"api_key": secret, "currency": "EUR", **webhook})
    api.write("sys/policies/acl/team", policy=POLICY)

    api.write("sys/mounts/transit", type="transit", description="Encryption for applications")
    api.write("transit/keys/orders")
    api.write("transit/keys/orders/rotate")
    api.write("sys/mounts/pki", type="pki", description="The internal CA", config={"max_lease_ttl": "87600h"})
    api.write("pki/root/generate/internal", common_name="Example Root", issuer_name="root", key_type="ec", ttl="87600h")
    api.write("pki/roles/web", allowed_domains="example.com", allow_subdomains=True, key_type="ec", max_ttl="720h")
    api.write("pki/issue/web", common_name="shop.example.com", ttl="72h")
    create_database(api)
    create_external_key(api)

    api.write("sys/auth/userpass", type="userpass", description="Staff")
    api.write("auth/userpass/users/alice", password=MARKED_SECRET, token_policies="team")
    accessor = api.read("sys/auth/userpass")["accessor"]
    alice = api.write("identity/entity", name="Alice Moreno")["data"]["id"]
    api.write("identity/entity-alias", name="alice", mount_accessor=accessor, canonical_id=alice)
    api.write("identity/group", name="payments", policies=["team"], member_entity_ids=[alice])
    api.write("sys/auth/approle", type="approle", description="Services")
    api.write("auth/approle/role/orders", token_policies="team", token_ttl="1h")
    fill_trash(api)


def fill_trash(api: API) -> None:
    """Delete one item of each kind. The secret's path is in use again."""
    api.write("sys/namespaces/marketing")
    api.write("sys/auth/contractors", type="userpass")
    api.write("sys/mounts/billing", type="kv-v2")
    api.write("transit/keys/invoices")
    api.write("transit/keys/invoices/config", deletion_allowed=True)
    for path in ("sys/namespaces/marketing", "sys/auth/contractors", "sys/mounts/billing", "transit/keys/invoices"):
        api.send("DELETE", path)
    api.send("DELETE", "secret/metadata/smtp")
    api.write("secret/data/smtp", data={"token": MARKED_SECRET})


def create_long_names(api: API) -> list[str]:
    """Give one item of each common kind a long name, and return the routes that show them."""
    name = LONG_NAME
    api.write(f"sys/mounts/{name}", type="kv-v2", description=name)
    api.write(f"sys/policies/acl/{name}", policy=f'path "{name}/*" {{ capabilities = ["create", "read"] }}')
    api.write(f"sys/auth/{name}", type="userpass")
    api.write(f"auth/{name}/users/{name}", password="pw", token_policies=name)
    auth = api.write(f"auth/{name}/login/{name}", password="pw")["auth"]
    API(api.address, auth["client_token"], api.namespace).write(f"{name}/data/{name}", data={name: "1"})
    api.write("identity/group", name=name, policies=[name], member_entity_ids=[auth["entity_id"]])
    return [
        *("", "sys/mounts/", "sys/auth/", "sys/leases/owners/", f"sys/policies/acl/{name}"),
        *("identity/entity/id/", f"identity/entity/id/{auth['entity_id']}", "identity/group/id/"),
        *("auth/token/", f"auth/token/?accessor={auth['accessor']}"),
        *(f"{name}/", f"{name}/{name}", f"{name}/{name}?view=history", f"{name}/{name}?view=access"),
    ]


def build_long_nodes() -> list[dict[str, object]]:
    """Return the `nodes` of `sys/ha-status` for an installation from Git in Kubernetes."""
    return [
        {
            "node_id": f"strongroom-production-{number}",
            "api_address": f"https://strongroom-{number}.strongroom-internal.secrets-production.svc.cluster.local:8200",
            "version": "1.21.0+strongroom.0.4.0.post20261229104553.g8bc5182df.ent",
            "active_node": number == 0,
            "disk_status": "low" if number == 2 else "ok",
            "disk_free_bytes": 123 << 30,
            "lag_seconds": 0,
        }
        for number in range(3)
    ]
