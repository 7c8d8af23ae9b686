"""The data behind the `examples` of the web UI's page registry, and behind its screenshot."""

from support.harness.clients.browser import API
from support.samples.ui_engines import create_database, create_external_key

MARKED_SECRET = "marked-s3cret-value"
"""Part of every secret value, so that tests can search for leaks."""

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
