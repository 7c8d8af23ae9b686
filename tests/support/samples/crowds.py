"""Namespaces with many records of one kind, and the requests whose work could grow with them."""

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

import msgspec
import trustme
from support.costs.tenant import Administrator

from strongroom_node.auth.aws.lists import ACCESS_LIST
from strongroom_node.auth.cert.records import StoredCRL
from strongroom_node.core.mounts.trash import TrashedMount
from strongroom_node.engines.identity.merge import SOURCES_MAX, TENANT_RECORDS_MAX
from strongroom_node.engines.pki_external_ca import records as external_ca
from strongroom_node.identity import groups, keys
from strongroom_node.identity.mfa.store import METHODS_MAX
from strongroom_node.quotas.bucket import RateLimit
from strongroom_node.sdk.parsing.encoding import encode_base64url
from strongroom_storage.crypto.entropy import random_uuid

BATCH = 100
GROUPS = 20
TOOLS = (
    ("update", "sys/who", {"path": "secret/data/model"}),
    ("update", "sys/policies/review", {"path": "secret/data/"}),
    ("update", "sys/explain", {"path": "secret/data/model", "operation": "read"}),
    ("update", "auth/token/create"),
)
LOGIN = ("update", "auth/approle/login", {"role_id": "model"}, "")
APPROLE = (
    ("sys/auth/approle", {"type": "approle"}),
    ("auth/approle/role/model", {"role_id": "model", "bind_secret_id": False, "token_bound_cidrs": "127.0.0.1"}),
)
TOTP = {"issuer": "test", "enable_self_enrollment": True}
PASSKEY = {"rp_id": "localhost", "allowed_origins": ["http://localhost"]}


@dataclass(frozen=True)
class Crowd:
    """A kind of record. Each request is an operation, a path and optionally a body, a token and a certificate."""

    fill: Callable[[Administrator, int], Awaitable[list[tuple] | None]]
    """Creates a number of records, and may return further requests that name them."""
    requests: Sequence[tuple] = ()
    """The requests that must succeed. Those of `Administrator.list_reads` need not be repeated."""
    count: int = 10_000
    """The records in the benchmark. A smaller number is a limit, or what fits into a `max_bytes` of 2 MB."""
    unpaced: tuple[str, ...] = ()
    """Parts of the descriptions of the requests that handle all records without yielding, usually in one transaction."""
    may_fail: Sequence[tuple] = ()
    """Further requests, which a limit may reject."""
    is_root_only: bool = False

    async def prepare(self, node, count):
        """Create the records, and return a function for each request, by its description."""
        admin = await Administrator(node).set_up(is_root_namespace=self.is_root_only)
        own_requests = [*self.requests, *(await self.fill(admin, count) or ())]
        leaver = (await admin.request("update", "identity/entity")).data["id"]
        tools = [*TOOLS, ("read", f"sys/offboard/{leaver}"), ("update", f"sys/offboard/{leaver}")]
        sends = [partial(admin.try_send, *request) for request in (*admin.list_reads(), *self.may_fail)]
        sends += [partial(admin.send, *request) for request in (*tools, *own_requests)]
        return {
            f"{number} {send.args[0]} {send.args[1]}".replace(leaver, "ID"): send for number, send in enumerate(sends)
        }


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
    accessor = node.components.mounts.get("auth/userpass/").accessor
    responses = await write_all(node, [(f"identity/{kind}", {"name": f"Name{n}", **body}) for n in range(count)])
    ids = [response.data["id"] for response in responses]
    aliases = [{"name": owner, "canonical_id": owner, "mount_accessor": accessor} for owner in ids]
    await write_all(node, [(f"identity/{kind}-alias", alias) for alias in aliases])


async def fill_members(node, count):
    responses = await write_all(node, [("identity/entity", {})] * count)
    ids, view = [response.data["id"] for response in responses], node.components.identity.view
    for number in range(GROUPS):
        group_id = (await node.request("update", f"identity/group/name/g{number}")).data["id"]
        await put_all(view, [(f"{keys.GROUP_MEMBER}{group_id}/{member}", keys.PRESENT) for member in ids])
        await put_all(view, [(keys.GROUP_SIZE + group_id, b"%d" % count)])
    return [("update", "identity/group/name/new", {"member_entity_ids": members}) for members in (ids, ids[1:])]


async def fill_public_certificates(node, count):
    """Store completed orders, each with its series. A role has at most 1,000 of those, and no renewal is due."""
    await node.request("update", "sys/mounts/public", type="pki-external-ca")
    view = node.components.scope.view(node.components.mounts.get("public/").storage_prefix)
    now = node.node.now()
    validity = {"not_before": now, "not_after": now + 90 * 86400}
    records = {}
    for number in range(count):
        role_name = f"role{number // 1000}"
        records[f"role/{role_name}"] = external_ca.Role(id=role_name, auto_renew=True, created=now)
        owner = {"role_name": role_name, "role_id": role_name, "identifiers": (f"host{number}.example.test",)}
        times = dict.fromkeys(("created", "updated", "expires", "next_work"), now)
        order = external_ca.Order(id=random_uuid(), csr=b"", status=external_ca.Status.COMPLETED, **owner, **times)
        records[f"order/{order.id}"] = order
        records[f"series/{order.series_key}"] = external_ca.Series(
            order_ids=(order.id,), serial_number=f"{number:x}", **owner, **validity
        )
    await put_all(view, [(key, msgspec.msgpack.encode(record)) for key, record in records.items()])


async def fill_quotas(node, count):
    paths = [f"secret/data/{number}{'*' if number % 2 else ''}" for number in range(count - 1)]
    rules = [RateLimit(name=f"q{number}", rate=1e6, path=path) for number, path in enumerate(paths)]
    view = node.components.scope.view("sys/quota/rate-limit/")
    await put_all(view, [(rule.name, msgspec.msgpack.encode(rule)) for rule in rules])
    await node.request("update", "sys/quotas/config")  # starts the record of changes
    await node.request("read", "sys/quotas/config")  # a process decodes the whole table once


async def fill_mounts(node, count):
    await node.request("update", "sys/mounts/model", type="kv")
    model = node.components.mounts.get("model/")
    mounts = [
        msgspec.structs.replace(model, uuid=random_uuid(), path=f"m{n}/", accessor=f"kv_{n}") for n in range(count)
    ]
    view = node.components.scope.view("core/mounts/")
    await put_all(view, [(mount.uuid, msgspec.msgpack.encode(mount)) for mount in mounts])
    await node.request("read", "sys/mounts/model")  # a process decodes the whole table once


def clone(mount, kind, path, body, folder):
    """Return a `fill` that writes one record named `model` to a new mount, and copies it within its `folder`."""

    async def fill(node, count):
        await node.request("update", f"sys/{mount}" if mount.startswith("auth/") else f"sys/mounts/{mount}", type=kind)
        await node.request("update", f"{mount}/{path}/model", "root", body)
        view = node.components.router.find(f"{mount}/").engine.view
        value = view.get(f"{folder}model")
        await put_all(view, [(f"{folder}name{number}", value) for number in range(count)])

    return fill


async def create_ids(node, path, count, body=(), field="id"):
    return [response.data[field] for response in await write_all(node, [(path, body)] * count)]


async def fill_enforcements(node, count):
    method_ids = await create_ids(node, "identity/mfa/method/totp", 2, TOTP, "method_id")
    body = {"mfa_method_ids": method_ids, "auth_method_types": ["approle"]}
    await repeat("identity/mfa/login-enforcement/e{}", body, *APPROLE)(node, count)


async def fill_mfa_methods(node, count):
    method_ids = await create_ids(node, "identity/mfa/method/totp", count // 2, TOTP, "method_id")
    passkey = {**PASSKEY, "enrollment_method_ids": method_ids[:16]}
    method_ids += await create_ids(node, "identity/mfa/method/webauthn", count // 2 - 1, passkey, "method_id")
    body = {"mfa_method_ids": method_ids, "auth_method_types": ["approle"]}
    await repeat("identity/mfa/login-enforcement/e{}", body, *APPROLE)(node, 40)


async def fill_entity_batches(node, count):
    ids = await create_ids(node, "identity/entity", count)
    return [("update", "identity/entity/batch-delete", {"entity_ids": ids})]


async def fill_merge(node, count):
    target, *sources = await create_ids(node, "identity/entity", count)
    for entity_id in (target, sources[0]):
        await node.request(
            "update", f"identity/entity/id/{entity_id}", policies=[f"{entity_id[:8]}{n}" for n in range(10 * count)]
        )
    return [("update", "identity/entity/merge", {"to_entity_id": target, "from_entity_ids": sources})]


async def fill_merged_memberships(node, count):
    target, source = await create_ids(node, "identity/entity", 2)
    await create_ids(node, "identity/group", count, {"member_entity_ids": [source]})
    return [("update", "identity/entity/merge", {"to_entity_id": target, "from_entity_ids": [source]})]


async def fill_memberships(node, count):
    """Put the administrator and another entity into every group."""
    other = (await node.request("update", "identity/entity/name/model")).data["id"]
    group_ids = await create_ids(node, "identity/group", count)
    with node.components.identity.view.transaction() as tx:
        for group_id in group_ids:
            groups.add_member(tx, group_id, other)
            groups.add_member(tx, group_id, node.entity_id)
    await tx.commit()
    return [
        ("update", "identity/group", {"member_entity_ids": [other]}),
        ("read", "auth/token/lookup-self"),
        ("delete", "identity/entity/name/model"),
    ]


async def fill_hierarchy(node, count):
    """Give half of the groups all others as their ancestors."""
    parents = await create_ids(node, "identity/group", count // 2)
    children = await create_ids(node, "identity/group", count // 2)
    middle = (await node.request("update", "identity/group/name/model", member_group_ids=children)).data["id"]
    with node.components.identity.view.transaction() as tx:
        for parent in parents:
            groups.link_child(tx, parent, middle)
    await tx.commit()
    return [
        ("update", "identity/group/name/new", {"member_group_ids": children}),
        ("delete", "identity/group/name/model"),
    ]


async def fill_conditional_rules(node, count):
    """Create a token with conditional rules, which creates a child with as many other rules."""
    rule = 'path "a/{}/*" {{ capabilities = ["read"]\n mfa_methods = ["m"] }}\n'
    policies = {
        "parent": "".join(map(rule.format, range(count))) + 'path "auth/token/create" { capabilities = ["update"] }',
        "child": "".join(f'path "b/{number}" {{ capabilities = ["read"] }}\n' for number in range(count)),
    }
    await write_all(node, [(f"sys/policies/acl/{name}", {"policy": text}) for name, text in policies.items()])
    token = (await node.request("update", "auth/token/create", policies=list(policies))).auth.client_token
    return [("update", "auth/token/create", {"policies": ["child"]}, token)]


async def fill_trash(node, count):
    entry = TrashedMount(mount=node.components.mounts.get("secret/"), disabled_at=0.0, expires_at=2e9)
    mounts = [msgspec.structs.replace(entry.mount, uuid=random_uuid(), accessor=f"kv_{n}") for n in range(count)]
    records = [(each.accessor, msgspec.msgpack.encode(msgspec.structs.replace(entry, mount=each))) for each in mounts]
    await put_all(node.components.scope.view("core/trash/"), records)
    node.components.mounts.trash.list_entries()  # a process decodes the whole table once


async def fill_crls(node, count):
    await node.request("update", "sys/auth/cert", type="cert")
    crl = msgspec.msgpack.encode(StoredCRL(issuer=b"CA", serials=frozenset({b"1"})))
    await put_all(node.components.router.find("auth/cert/").engine.view, [(f"crl/c{n}", crl) for n in range(count)])
    await node.request("update", "auth/cert/certs/model", certificate=CA_PEM)


async def fill_instances(node, count):
    await node.request("update", "sys/auth/aws", type="aws")
    records = [(f"{ACCESS_LIST}/{encode_base64url(b'i-%d' % number)}", b"") for number in range(count)]
    await put_all(node.components.router.find("auth/aws/").engine.view, records)


async def fill_scim_users(node, count):
    await node.request("update", "identity/scim/client/model", access_grant_principal=node.entity_id)
    schemas = ["urn:ietf:params:scim:schemas:core:2.0:User"]
    users = [{"schemas": schemas, "userName": f"u{number}", "externalId": f"e{number}"} for number in range(count)]
    await write_all(node, [("identity/scim/v2/Users", user) for user in users])


def list_each(*paths):
    return [("list", path) for path in paths]


CA = trustme.CA()
CA_PEM = CA.cert_pem.bytes().decode()
CLIENT_DER = ssl.PEM_cert_to_DER_cert(CA.issue_cert("a.example", common_name="a").cert_chain_pems[0].bytes().decode())
CERT_LOGIN = ("update", "auth/cert/login", {}, "", CLIENT_DER)
PKI = (
    ("sys/mounts/pki", {"type": "pki"}),
    ("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"}),
    ("pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"}),
)

OIDC_KEY = {"algorithm": "EdDSA"}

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
        is_root_only=True,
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
        unpaced=("sys/connections",),
        may_fail=[("read", "sys/internal/specs/openapi")],
    ),
    "policies": Crowd(
        repeat("sys/policies/acl/p{}", {"policy": 'path "secret/*" { capabilities = ["read"] }', "ttl": "1h"}),
        [("update", "sys/policies/acl/new", {"policy": 'path "a" {}', "ttl": "1h"})],
    ),
    "tokens": Crowd(
        repeat("auth/token/create", {"ttl": "1h", "policies": ["default"]}),
        [
            *list_each("auth/token/accessors", "sys/leases/lookup/auth/token/create", "sys/leases/owners"),
            ("read", "sys/leases/count", {"type": "irrevocable"}),
            ("update", "sys/leases/revoke-prefix/auth/token/create"),
        ],
        unpaced=("revoke-prefix",),
    ),
    "secrets": Crowd(
        repeat("secret/data/s{}", {"data": {"a": "b"}}),
        [("list", "secret/metadata"), ("scan", "secret/metadata"), ("list", "secret/detailed-metadata")],
    ),
    "namespaces": Crowd(
        repeat("sys/namespaces/n{}", {}), [("list", "sys/namespaces"), ("scan", "sys/namespaces")], count=1000
    ),
    "certificates": Crowd(
        repeat("pki/issue/any", {"common_name": "a.example"}, *PKI), list_each("pki/certs", "pki/certs/detailed")
    ),
    "users": Crowd(clone("auth/ldap", "ldap", "users", {"policies": "a"}, "user/"), list_each("auth/ldap/users")),
    "ssh-roles": Crowd(
        clone("ssh", "ssh", "roles", {"key_type": "ca", "allow_user_certificates": True}, "role/"),
        [("list", "ssh/roles"), ("update", "ssh/lookup", {"ip": "192.0.2.1"})],
    ),
    "cert-roles": Crowd(clone("auth/cert", "cert", "certs", {"certificate": CA_PEM}, "cert/"), [CERT_LOGIN]),
    "crls": Crowd(fill_crls, [CERT_LOGIN]),
    "oidc-clients": Crowd(
        repeat("identity/oidc/client/c{}", {}, ("identity/oidc/client/first", {})),  # the first one generates a key
        [("list", "identity/oidc/client"), ("read", "identity/oidc/provider/default/.well-known/keys")],
    ),
    "oidc-providers": Crowd(
        repeat("identity/oidc/provider/p{}", {}, ("identity/oidc/scope/unused", {})),
        [("delete", "identity/oidc/scope/unused")],
        unpaced=("delete",),
    ),
    "oidc-roles": Crowd(
        repeat(
            "identity/oidc/role/r{}",
            {"key": "model"},
            ("identity/oidc/key/model", OIDC_KEY),
            ("identity/oidc/key/unused", OIDC_KEY),
        ),
        [("delete", "identity/oidc/key/unused")],
        unpaced=("delete",),
    ),
    "oidc-keys": Crowd(repeat("identity/oidc/key/k{}", OIDC_KEY), [("read", "identity/oidc/.well-known/keys", {}, "")]),
    "mfa-enforcements": Crowd(fill_enforcements, [LOGIN]),
    "mfa-methods": Crowd(
        fill_mfa_methods,
        [LOGIN, ("update", "identity/mfa/method/totp", {**TOTP, "method_name": "new"})],
        METHODS_MAX,
        unpaced=("mfa/method", "passkeys", "approle/login"),
    ),
    "entity-batches": Crowd(fill_entity_batches),
    "merged-entities": Crowd(fill_merge, count=SOURCES_MAX, unpaced=("entity/merge",)),
    "merged-memberships": Crowd(
        fill_merged_memberships, count=TENANT_RECORDS_MAX - 1, unpaced=("entity/merge", "sys/who", "policies/review")
    ),
    "memberships": Crowd(
        fill_memberships,
        count=groups.GROUPS_MAX - 1,
        unpaced=("read identity/entity/name", "sys/who", "policies/review", "lookup-self"),
    ),
    "group-hierarchy": Crowd(fill_hierarchy, count=4000, unpaced=("update identity/group",)),
    "conditional-rules": Crowd(fill_conditional_rules, count=4000),
    "disabled-mounts": Crowd(fill_trash),
    "scim-users": Crowd(fill_scim_users, [("update", "identity/scim/client/model/link", {})], count=3000),
    "secret-ids": Crowd(repeat("auth/approle/role/model/secret-id", {}, APPROLE[0], ("auth/approle/role/model", {}))),
    "kv1-secrets": Crowd(repeat("v1/s{}", {"a": "b"}, ("sys/mounts/v1", {"type": "kv"})), [("list", "v1")]),
    "password-policies": Crowd(
        repeat("sys/policies/password/p{}", {"policy": 'length = 8\nrule "charset" { charset = "abcdefgh" }'})
    ),
    "token-roles": Crowd(repeat("auth/token/roles/r{}", {})),
    "acme-bindings": Crowd(
        repeat("pki/acme/new-eab", {}, *PKI, ("pki/config/cluster", {"path": "https://localhost/v1/pki"}))
    ),
    "public-certificates": Crowd(fill_public_certificates),
    "aws-instances": Crowd(fill_instances, list_each("auth/aws/identity-accesslist")),
}
