"""Nodes with many records of one kind, and the requests whose work could grow with them."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import msgspec
import trustme
from support.harness.node import Node

from strongroom_node.identity import keys
from strongroom_node.quotas.bucket import RateLimit
from strongroom_storage.crypto.entropy import random_uuid

BATCH = 250
GROUPS = 20


@dataclass(frozen=True)
class Crowd:
    """A kind of record. Each request is an operation, a path and optionally a body."""

    fill: Callable[[Node, int], Awaitable[list[tuple] | None]]
    """Creates a number of records, and may return further requests that name them."""
    requests: Sequence[tuple]

    async def prepare(self, node, count):
        """Create the records, and return all requests."""
        return [*self.requests, *(await self.fill(node, count) or ())]


async def write_all(node, requests):
    """Send (path, body) pairs in concurrent batches, and return the responses."""
    responses = []
    for start in range(0, len(requests), BATCH):
        batch = requests[start : start + BATCH]
        responses += await asyncio.gather(*(node.request("update", path, "root", body) for path, body in batch))
    return responses


async def put_all(view, records):
    """Store (key, value) pairs directly, where the API would take minutes."""
    for start in range(0, len(records), BATCH):
        with view.transaction() as tx:
            for key, value in records[start : start + BATCH]:
                tx.put(key, value)
        await tx.commit()


def repeat(path, body, *setup):
    """Return a `fill` that sends the `setup` requests, then writes `body` to `path` with each number in it."""

    async def fill(node, count):
        for setup_path, setup_body in setup:
            await node.request("update", setup_path, "root", setup_body)
        await write_all(node, [(path.format(number), body) for number in range(count)])

    return fill


async def create_identities(node, kind, count, body):
    """Create entities or groups, each with an alias."""
    await node.request("update", "sys/auth/userpass", type="userpass")
    accessor = node.core.components.mounts.get("auth/userpass/").accessor
    responses = await write_all(node, [(f"identity/{kind}", {"name": f"Name{n}", **body}) for n in range(count)])
    ids = [response.data["id"] for response in responses]
    aliases = [{"name": owner, "canonical_id": owner, "mount_accessor": accessor} for owner in ids]
    await write_all(node, [(f"identity/{kind}-alias", alias) for alias in aliases])


async def fill_members(node, count):
    responses = await write_all(node, [("identity/entity", {})] * count)
    ids, view = [response.data["id"] for response in responses], node.core.components.identity.view
    for number in range(GROUPS):
        group_id = (await node.request("update", f"identity/group/name/g{number}")).data["id"]
        await put_all(view, [(f"{keys.GROUP_MEMBER}{group_id}/{member}", keys.PRESENT) for member in ids])
        await put_all(view, [(keys.GROUP_SIZE + group_id, b"%d" % count)])
    return [("update", "identity/group/name/new", {"member_entity_ids": members}) for members in (ids, ids[1:])]


async def fill_quotas(node, count):
    paths = [f"secret/data/{number}{'*' if number % 2 else ''}" for number in range(count - 1)]
    rules = [RateLimit(name=f"q{number}", rate=1e6, path=path) for number, path in enumerate(paths)]
    view = node.core.components.barrier.view("sys/quota/rate-limit/")
    await put_all(view, [(rule.name, msgspec.msgpack.encode(rule)) for rule in rules])
    await node.request("update", "sys/quotas/config")  # starts the record of changes
    await node.request("read", "sys/quotas/config")  # a process decodes the whole table once


async def fill_mounts(node, count):
    await node.request("update", "sys/mounts/model", type="kv")
    model = node.core.components.mounts.get("model/")
    mounts = [
        msgspec.structs.replace(model, uuid=random_uuid(), path=f"m{n}/", accessor=f"kv_{n}") for n in range(count)
    ]
    view = node.core.components.barrier.view("core/mounts/")
    await put_all(view, [(mount.uuid, msgspec.msgpack.encode(mount)) for mount in mounts])
    await node.request("read", "sys/mounts/model")  # a process decodes the whole table once


def clone(mount, kind, path, body, folder):
    """Return a `fill` that writes one record named `model` to a new mount, and copies it within its `folder`."""

    async def fill(node, count):
        await node.request("update", f"sys/{mount}" if mount.startswith("auth/") else f"sys/mounts/{mount}", type=kind)
        await node.request("update", f"{mount}/{path}/model", "root", body)
        view = node.core.components.router.find(f"{mount}/").engine.view
        value = view.get(f"{folder}model")
        await put_all(view, [(f"{folder}name{number}", value) for number in range(count)])

    return fill


async def fill_enforcements(node, count):
    method = (await node.request("update", "identity/mfa/method/totp", issuer="test")).data["method_id"]
    body = {"mfa_method_ids": [method], "auth_method_types": ["ldap"]}
    await repeat("identity/mfa/login-enforcement/e{}", body)(node, count)


def list_each(*paths):
    return [("list", path) for path in paths]


CA_PEM = trustme.CA().cert_pem.bytes().decode()
PKI = (
    ("sys/mounts/pki", {"type": "pki"}),
    ("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"}),
    ("pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"}),
)

CROWDS = {
    "entities": Crowd(
        lambda node, count: create_identities(node, "entity", count, {}),
        list_each("identity/entity/id", "identity/entity/name", "identity/entity-alias/id"),
    ),
    "groups": Crowd(
        lambda node, count: create_identities(node, "group", count, {"type": "external"}),
        list_each("identity/group/id", "identity/group/name", "identity/group-alias/id"),
    ),
    "members": Crowd(
        fill_members,
        [
            ("list", "identity/group/id"),
            ("read", "identity/group/name/g0"),
            ("update", "identity/group/name/g0", {"member_entity_ids": []}),
            ("delete", "identity/group/name/g1"),
        ],
    ),
    "quotas": Crowd(
        fill_quotas,
        [
            ("update", "sys/quotas/rate-limit/new", {"rate": 1e6, "path": "sys/"}),
            ("list", "sys/quotas/rate-limit"),
            ("delete", "sys/quotas/rate-limit/new"),
            ("read", "sys/quotas/config"),
        ],
    ),
    "mounts": Crowd(
        fill_mounts,
        [
            ("read", "sys/mounts"),
            ("read", "sys/auth"),
            ("read", "sys/internal/ui/mounts"),
            ("update", "sys/mounts/new", {"type": "kv"}),
            ("update", "sys/mounts/new/tune", {"description": "tuned"}),
            ("delete", "sys/mounts/new"),
        ],
    ),
    "policies": Crowd(
        repeat("sys/policies/acl/p{}", {"policy": 'path "a" {}'}), list_each("sys/policies/acl", "sys/policy")
    ),
    "tokens": Crowd(
        repeat("auth/token/create", {"ttl": "1h", "policies": ["default"]}),
        [
            *list_each("auth/token/accessors", "sys/leases/lookup/auth/token/create", "sys/leases/owners"),
            ("read", "sys/leases/count", {"type": "irrevocable"}),
            ("update", "sys/leases/revoke-prefix/auth/token/create"),
        ],
    ),
    "secrets": Crowd(
        repeat("secret/data/s{}", {"data": {"a": "b"}}),
        [("list", "secret/metadata"), ("scan", "secret/metadata"), ("list", "secret/detailed-metadata")],
    ),
    "namespaces": Crowd(repeat("sys/namespaces/n{}", {}), [("list", "sys/namespaces"), ("scan", "sys/namespaces")]),
    "certificates": Crowd(
        repeat("pki/issue/any", {"common_name": "a.example"}, *PKI), list_each("pki/certs", "pki/certs/detailed")
    ),
    "users": Crowd(clone("auth/ldap", "ldap", "users", {"policies": "a"}, "user/"), list_each("auth/ldap/users")),
    "ssh-roles": Crowd(
        clone("ssh", "ssh", "roles", {"key_type": "ca", "allow_user_certificates": True}, "role/"),
        [("list", "ssh/roles"), ("update", "ssh/lookup", {"ip": "192.0.2.1"})],
    ),
    "cert-roles": Crowd(
        clone("auth/cert", "cert", "certs", {"certificate": CA_PEM}, "cert/"), list_each("auth/cert/certs")
    ),
    "oidc-clients": Crowd(
        repeat("identity/oidc/client/c{}", {}, ("identity/oidc/client/first", {})),  # the first one generates a key
        [("list", "identity/oidc/client"), ("read", "identity/oidc/provider/default/.well-known/keys")],
    ),
    "oidc-providers": Crowd(repeat("identity/oidc/provider/p{}", {}), list_each("identity/oidc/provider")),
    "mfa-enforcements": Crowd(fill_enforcements, list_each("identity/mfa/login-enforcement")),
}


async def send(node, operation, path, body=()):
    """Send one of a crowd's requests, and return the response."""
    return await node.request(operation, path, "root", body)
