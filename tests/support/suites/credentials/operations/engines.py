"""Create and delete certificates, transit keys, and what is only data."""

from support.harness.clusters.restores import decode_data
from support.suites.credentials.model import Item
from support.suites.credentials.operations.mounts import CREATION
from support.suites.credentials.operations.registry import NAMESPACES, is_free, operation, select
from support.suites.credentials.world import World

# --- certificates


@operation("pki", 3, mount=select("pki"), when=lambda world, mount: len(select("CA")(world)) < 3)
async def create_ca(world, mount):
    fields = {"common_name": f"ca-{world.step_number}", "key_type": "ec", "ttl": "32d"}
    issuer_id = (await world.write(f"{mount.path}root/generate/internal", **fields)).data["issuer_id"]
    await issue_certificate(world, world.add("CA", mount, f"issuer/{issuer_id}"))


@operation("pki", 3, ca=select("CA"))
async def issue_certificate(world, ca):
    response = await world.write(f"{ca.path}/issue/any", common_name="app", ttl="10d")
    world.add("certificate", ca.parent, value=response.data["serial_number"], needs=ca)


@operation("pki", 4, certificate=select("certificate", where=lambda item: item.exists))
async def revoke_certificate(world, certificate):
    """Revoke a certificate, even one whose CA is deleted."""
    await world.write(f"{certificate.path}revoke", serial_number=certificate.value)
    certificate.is_suspended = True
    world.model.end(certificate)


@operation("pki", 1.5, ca=select("CA"))
async def delete_ca(world, ca):
    await world.delete(ca.path)
    world.model.end(ca)


# --- transit keys; each version has one ciphertext


async def encrypt(world: World, key: Item) -> None:
    response = await world.write(key.path.replace("/keys/", "/encrypt/"), plaintext="YQ==")
    world.add("ciphertext", key, value=decode_data(response)["ciphertext"])


@operation(
    "transit",
    4,
    mount=select("transit"),
    name=("orders", "cards"),
    when=lambda world, mount, name: is_free(world, mount, f"keys/{name}"),
)
async def create_key(world, mount, name):
    key = world.add("key", mount, f"keys/{name}")
    await world.write(key.path)
    await world.write(f"{key.path}/config", deletion_allowed=True)
    await encrypt(world, key)


@operation("transit", 3, key=select("key"))
async def rotate_key(world, key):
    await world.write(f"{key.path}/rotate")
    await encrypt(world, key)


def parse_version(ciphertext: Item) -> int:
    return int(ciphertext.value.split(":")[1].removeprefix("v"))


@operation("transit", 1.5, first=select("ciphertext", where=lambda item: item.works and parse_version(item) > 1))
async def trim_key(world, first):
    """Delete the versions before that of a ciphertext."""
    version = parse_version(first)
    await world.write(f"{first.path}/config", min_decryption_version=version, min_encryption_version=version)
    await world.write(f"{first.path}/trim", min_available_version=version)
    world.model.end(*(x for x in world.model.items if x.parent is first.parent and parse_version(x) < version))


@operation("transit", 10, key=select("key", where=lambda item: item.exists and item.is_suspended))
async def undelete_key(world, key):
    await world.write(f"{key.path}/soft-delete-restore")
    key.is_suspended = False
    world.model.cases["returned key decrypts"] += 1


# --- data


@operation("kv", 5, mount=select("kv"), name=("shop", "mail"))
async def write_secret(world, mount, name):
    world.model.end(world.model.find(mount, "secret", f"data/{name}"))
    secret = world.add("secret", mount, f"data/{name}", f"value-{world.step_number}")
    await world.write(secret.path, data={"value": secret.value})


@operation("kv", 2, namespace=NAMESPACES, name=("dev", "ops"))
async def write_policy(world, namespace, name):
    world.model.end(world.model.find(namespace, "policy", f"sys/policies/acl/{name}"))
    text = f'path "step/{world.step_number}" {{ capabilities = ["read"] }}'
    await world.write(world.add("policy", namespace, f"sys/policies/acl/{name}", text).path, policy=text)


@operation("kv", 1, namespace=NAMESPACES)
async def create_group(world, namespace):
    await world.write(world.add("group", namespace, f"identity/group/name/group-{world.step_number}").path)


@operation("database", 1, mount=select("database"))
async def write_database_role(world, mount):
    world.model.end(world.model.find(mount, "database role", "roles/report"))
    role = world.add("database role", mount, "roles/report", f"{CREATION} CONNECTION LIMIT {world.step_number}")
    await world.write(role.path, db_name="db", creation_statements=role.value)


@operation("kv database", 1.5, item=select("policy", "group", "database role"))
async def delete_data(world, item):
    await world.delete(item.path)
    world.model.end(item)
