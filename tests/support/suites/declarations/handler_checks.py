"""A working request for each operation whose handler checks equivalents, and the ordinary requests that it equals.

Each function prepares a namespace and returns its cases, which must succeed in their order.
"""

from dataclasses import dataclass, field

from support.harness.audit import wait_for_entries
from support.harness.clients.scim import GROUP, PATCH, USER, register_provider
from support.harness.usage import pass_time

from strongroom_node.sdk.parsing.timestamps import format_rfc3339

DAY = 86400
DATA = "kv/data/payroll"
METADATA = "kv/metadata/payroll"
IMPORTED_ID = "11111111-1111-4111-8111-111111111111"


@dataclass
class Case:
    """A request as `OPERATION PATH`, and the paths of its equivalents.

    `needs` are those on which any restriction must stop the request. On those in `denials`, only a `deny` must.
    A report counts as stopped if its response lacks `marker`.
    """

    request: str
    body: dict = field(default_factory=dict)
    needs: tuple[str, ...] = ()
    denials: tuple[str, ...] = ()
    marker: str = ""
    token: str = ""
    """Replaces the usual caller. Its policy must be the namespace's `probe`."""


class Site:
    """Sends the root token's requests to one namespace."""

    def __init__(self, node, prefix, audit_directory):
        self.node = node
        self.prefix = prefix
        self.audit_directory = audit_directory

    async def send(self, operation, path, /, **data):
        return await self.node.request(operation, self.prefix + path, "root", data)

    async def write(self, path, /, **data):
        return await self.send("update", path, **data)


async def prepare_kv_tools(site):
    site.node.time += 10
    before = format_rfc3339(site.node.time)
    site.node.time += 10
    await site.write(DATA, data={"k": "mistake"})
    await site.write(METADATA, custom_metadata={"owner": "hr"})
    await site.write("sys/mounts/old", type="kv")
    await site.send("delete", "sys/mounts/old")
    await site.write("sys/auth/old", type="userpass")
    await site.send("delete", "sys/auth/old")
    await site.write("sys/namespaces/gone")
    await site.send("delete", "sys/namespaces/gone")
    await site.write("kv/data/gone", data={"k": "v"})
    await site.send("delete", "kv/metadata/gone")
    await site.write("sys/mounts/keys", type="transit")
    for name in ("back", "listed"):
        await site.write(f"kv/data/{name}", data={"k": "v"})
        await site.send("delete", f"kv/metadata/{name}")
        await site.write(f"keys/keys/{name}")
        await site.write(f"keys/keys/{name}/config", deletion_allowed=True)
        await site.send("delete", f"keys/keys/{name}")
    share = {"path": DATA, "data": {"k": "v"}}
    copy = {"from": "kv/payroll", "to": "kv/copy", "copy": True}
    return [
        Case("update sys/search", {"path": "kv/"}, ("kv/metadata/",), (DATA, METADATA), marker="payroll"),
        Case("update sys/watch", {"paths": {DATA: None}, "wait": 0}, (DATA,), marker=f'"changed":{{"{DATA}"'),
        Case("update sys/wrapping/share", share, (DATA, "sys/wrapping/wrap")),
        Case("update sys/undo", {"path": "kv/payroll", "to": before}, (DATA,)),
        Case("update sys/move", copy, (DATA, METADATA, "kv/data/copy", "kv/metadata/copy")),
        Case("update sys/trash/mounts/old", {"to": "new"}, ("sys/mounts/new", "sys/remount")),
        Case("update sys/trash/auth/old", {"to": "back"}, ("sys/auth/back", "sys/remount")),
        Case("update sys/trash/namespaces/gone", {"to": "back"}, ("sys/namespaces/back", "sys/remount")),
        Case("read sys/trash/entries", {"kind": "secret"}, ("kv/metadata/",), ("kv/data/listed",), marker="kv/listed"),
        Case(
            "update sys/trash/secrets/kv/back",
            {},
            ("kv/data/back",),
            ("kv/metadata/back", "kv/undelete/back", "sys/undo"),
        ),
        Case("update sys/trash/keys/keys/keys/back", {}, ("keys/keys/back",)),
        Case("delete sys/trash/keys/keys/keys/listed", {}, ("keys/keys/listed",)),
        Case("delete sys/trash/secrets/kv/gone", {}, ("kv/destroy/gone", "kv/metadata/gone")),
    ]


async def prepare_imports(site):
    await site.write("sys/mounts/transit", type="transit")
    history = {"created": 1, "updated": 1, "current": 1, "oldest": 1, "versions": [{"created": 1, "data": "{}"}]}
    key = {"type": "aes256-gcm96", "versions": [{"created": 1, "key": "A" * 43 + "=", "hmac_key": "A" * 43 + "="}]}
    suffixes = ("", "-alias", f"/id/{IMPORTED_ID}", "/name/Boss")
    return [
        Case("read sys/import/fields/kv/config", needs=("kv/config",)),
        Case("update sys/import/secret/kv/new", {"history": history}, ("kv/data/new", "kv/metadata/new")),
        Case("update sys/import/transit-key/transit/k", {"key": key}, ("transit/restore/k",)),
        Case("update sys/import/auth/new", {"type": "userpass", "accessor": "auth_userpass_1"}, ("sys/auth/new",)),
        *(
            Case(
                f"update sys/import/{kind}/{IMPORTED_ID}",
                {"name": "boss"},
                tuple(f"identity/{kind}{suffix}" for suffix in suffixes),
            )
            for kind in ("entity", "group")
        ),
    ]


async def prepare_scim(site):
    provider = await register_provider(site.node, None, prefix=site.prefix)
    token = (await site.write("auth/token/create/scim", entity_alias="okta", policies=["probe"])).auth.client_token
    cases = []
    client_needs = []
    for endpoint, kind, schema, key in (
        ("Users", "entity", USER, "userName"),
        ("Groups", "group", GROUP, "displayName"),
    ):
        path = f"identity/scim/v2/{endpoint}"
        base = f"identity/{kind}"
        await site.node.request("update", site.prefix + path, provider.token, {"schemas": [schema], key: "a"})
        record = (await site.send("read", f"{base}/name/a")).data
        item = f"{path}/{record['id']}"
        aliases = tuple(f"identity/entity-alias/id/{alias['id']}" for alias in record.get("aliases", ()))
        shared = (base, "identity/entity-alias") if aliases else (base,)
        patch = {"schemas": [PATCH], "Operations": [{"op": "replace", "value": {key: "c"}}]}
        cases += [
            Case(f"update {path}", {"schemas": [schema], key: "new"}, (*shared, f"{base}/name/new"), token=token),
            Case(f"update {item}", {"schemas": [schema], key: "b"}, (*shared, f"{base}/name/a"), token=token),
            Case(f"patch {item}", patch, (*aliases, f"{base}/name/c"), token=token),
            Case(f"delete {item}", needs=(f"{base}/name/c",), token=token),
        ]
        client_needs += [base, f"{base}/id/*", f"{base}/name/new"]
    client = "identity/scim/client/okta"
    principal = {"access_grant_principal": (await site.write("identity/entity", name="successor")).data["id"]}
    existing_id = (await site.write("identity/entity", name="existing")).data["id"]
    link_needs = ("identity/entity", "identity/entity-alias", "identity/entity/id/*", "identity/entity/name/*")
    return [
        *cases,
        Case(f"update {client}/link", {"entity_ids": [existing_id]}, link_needs, ("sys/offboard/*",)),
        Case(f"update {client}", principal, (*client_needs, "identity/entity-alias/id/*"), ("sys/offboard/*",)),
        Case(f"delete {client}", {"delete-linked-resources": True}, (*client_needs, "sys/offboard/*")),
    ]


async def prepare_people(site):
    await site.write("sys/auth/people", type="userpass")
    await site.write("auth/people/users/ann", password="secret")
    login = "auth/people/login/ann"
    entity_id = (await site.write(login, password="secret")).auth.entity_id
    await site.write(f"identity/entity/id/{entity_id}", name="ann")
    owners = (await site.send("list", "sys/leases/owners")).data["key_info"]
    (owner,) = (key for key, details in owners.items() if entity_id in str(details))
    entity = (f"identity/entity/id/{entity_id}", "identity/entity/name/Ann")
    lookups = (login, "sys/leases/lookup/auth/people/*")
    revocations = tuple(f"sys/{each}/auth/people/*" for each in ("leases/revoke", "leases/revoke-prefix", "revoke"))
    test_login = {"path": login, "data": {"password": "secret"}}
    return [
        Case("update sys/test-login", test_login, ("sys/auth/people/tune",)),
        Case("read sys/settings", needs=("auth/people/users/ann",), marker="users/ann': "),
        Case("list sys/leases/owners", denials=lookups, marker=login),
        Case(f"read sys/leases/owners/{owner}", denials=lookups, marker=login),
        Case(f"update sys/leases/revoke-owner/{owner}", denials=(*lookups, *revocations), marker="'tokens': 1"),
        Case(f"read sys/offboard/{entity_id}", {"report": False}, ("identity/entity/*",), entity),
        Case(f"read sys/offboard/{entity_id}/status", {}, ("identity/entity/*",), entity),
        Case(f"update sys/offboard/{entity_id}", {}, ("identity/entity/*", "sys/leases/revoke-owner/*"), entity),
    ]


async def prepare_sync(site):
    await site.node.request("update", "sys/sync/config", disabled=True)
    destination = "sys/sync/destinations/aws-sm/main"
    settings = {"secret_access_key": "s", "region": "eu-west-1"}
    await site.write(destination, access_key_id="first", **settings)
    secret = {"mount": "kv", "secret_name": "payroll"}
    denials = (DATA, METADATA)
    return [
        Case(f"update {destination}/associations/set", secret, (DATA,)),
        Case(f"read {destination}/associations", denials=denials, marker="payroll"),
        Case("list sys/sync/associations", denials=denials, marker="payroll"),
        Case("read sys/sync/associations/destinations", secret, denials=denials),
        Case("read sys/sync/associations/kv/payroll", denials=denials),
        *(
            Case(f"{operation} {destination}", {"access_key_id": operation, **settings}, (DATA,))
            for operation in ("update", "patch")
        ),
        Case(f"update {destination}/associations/remove", secret, denials=denials),
    ]


async def prepare_reports(site):
    node = site.node
    await site.write("sys/mounts/db", type="database")
    connection = {"plugin_name": "postgresql-database-plugin", "connection_url": "postgresql://127.0.0.1:1/x"}
    await site.write("db/config/payroll", verify_connection=False, **connection)
    await pass_time(node, 3 * DAY)
    reader = (await site.write("auth/token/create", policies=["reader"])).auth.client_token
    await node.expect_error("read", site.prefix + DATA, reader)
    await pass_time(node, 120)
    proposal = {"proposed_policies": {"reader": 'path "kv/*" { capabilities = ["read"] }'}}
    report = {"denials": (DATA, METADATA, "kv/metadata/"), "marker": "payroll"}
    cases = [
        Case("read sys/connections", denials=("db/config/payroll",), marker="payroll"),
        Case("read sys/usage/denials", **report),
        Case("read sys/usage/paths", **report),
        Case("read sys/usage/stale", {"days": 1}, **report),
        Case("read sys/usage/growth", denials=("kv/*",), marker="kv/"),
        Case("update sys/policies/try", proposal, ("sys/policies/acl/reader",), **report),
    ]
    if site.prefix:
        return cases
    await site.write("sys/audit/file", type="file", options={"file_path": str(site.audit_directory / "audit.log")})
    await site.send("read", METADATA)
    await wait_for_entries(node, site.audit_directory)
    await node.core.components.takeover_hold.start({"omitted": [{"path": "kv/payroll", "reason": "r"}]}, node.time)
    return [*cases, Case("update sys/audit-find", {"path": "kv/*"}, **report), Case("read sys/takeover", **report)]


async def prepare_mfa(site):
    base = "identity/mfa/method"
    entity_id = (await site.write("identity/entity", name="enrolled")).data["id"]
    totp_id = (await site.write(f"{base}/totp", issuer="i", qr_size=0)).data["method_id"]
    await site.write(f"{base}/totp/admin-generate", method_id=totp_id, entity_id=entity_id)
    method = await site.write(f"{base}/webauthn", rp_id="a.test", allowed_origins=["https://a.test"])
    body = {"method_id": method.data["method_id"], "entity_id": entity_id}
    resets = (f"{base}/totp/admin-destroy", f"{base}/webauthn/admin-destroy")
    return [Case(f"update {base}/webauthn/admin-invite", body, resets)]


AREAS = (prepare_kv_tools, prepare_imports, prepare_scim, prepare_people, prepare_sync, prepare_reports, prepare_mfa)

WITHOUT_CASE = {
    "names no object that a path leads to": r"read sys/usage/(callers|requests)",
    "concerns only the caller's own objects": r"read sys/wrapping/share|update sys/explain",
    "concerns only the route's own object": r"read identity/scim/client/.+|(read|delete) sys/sync/destinations/[^/]+/\{name\}",
    "has only declared equivalents": r"read identity/scim/v2/.+|delete sys/trash/(mounts|auth|namespaces)/.+",
    "has the handler of aws-sm": r"\w+ sys/sync/destinations/(gcp-sm|azure-kv)/.+",
    "needs a WebSocket: node/events/test_subscription.py": r"read sys/events/subscribe/.+",
    "needs a plugin on hold: node/system/test_takeover.py": r"update sys/takeover/try/.+",
    "needs two sites: node/sites/test_roles.py": r"read sys/replication/dr/lost",
    "needs Raft: node/system/kv_tools/test_undo_snapshot.py": r"update sys/undo/snapshot",
    "depends on groups: node/core/approvals/test_review.py": r"\w+ sys/control-group/(deny|pending)",
}
"""The operations that have no case, by reason."""
