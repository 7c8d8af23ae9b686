"""Deleting a user, a role or an entity ends its tokens at once, and a task removes them."""

import asyncio
from contextlib import nullcontext

import pytest
from msgspec.structs import replace
from support.harness.namespaces import list_keys
from support.harness.node import running_node
from support.samples.people import People

from strongroom_node.auth.approle import secret_id_store
from strongroom_node.core.logins import LoginProcessor
from strongroom_node.core.mounts import deletions
from strongroom_node.core.mounts.system_view import MountSystemView
from strongroom_node.core.token_support import CoreTokenSupport
from strongroom_node.engines.identity import entity as entity_paths
from strongroom_node.identity.imported_lockouts import ImportedLockout
from strongroom_node.sdk.errors import BadRequest, InvalidToken, PermissionDenied
from strongroom_node.sdk.token import TokenEntry

RECORDS = {"role": "auth/approle/role/", "user": "auth/userpass/users/", "token role": "auth/token/roles/"}
ROLES = ("role", "token role")
LEASE_SECONDS = 600
ALIAS_RETENTION_SECONDS = 600
PASSWORD = "correct-horse"


class Logins(People):
    """Users and roles of each kind in one namespace, whose tokens have the policy `all`."""

    prefix = ""

    async def create(self, kind, name="a", **fields):
        fields |= {
            "role": {"token_policies": "all", "role_id": f"id-{name}"},
            "user": {"token_policies": "all", "password": PASSWORD},
            "token role": {"allowed_policies": "all", "orphan": True},
        }[kind]
        await self.write(self.prefix + RECORDS[kind] + name, **fields)

    async def delete(self, kind, name="a"):
        await self.node.request("delete", self.prefix + RECORDS[kind] + name)

    async def authenticate(self, kind, name="a"):
        if kind == "user":
            return (await self.write(f"{self.prefix}auth/userpass/login/{name}", "", password=PASSWORD)).auth
        if kind == "token role":
            return (await self.write(f"{self.prefix}auth/token/create/{name}")).auth
        secret_id = (await self.write(f"{self.prefix}auth/approle/role/{name}/secret-id")).data["secret_id"]
        return (
            await self.write(f"{self.prefix}auth/approle/login", "", role_id=f"id-{name}", secret_id=secret_id)
        ).auth

    async def issue(self, kind, name="a", **fields):
        """Write a record, and return a token of it."""
        await self.create(kind, name, **fields)
        return (await self.authenticate(kind, name)).client_token

    async def lease(self, token, prefix=""):
        return (await self.node.request("read", prefix + "db/creds", token)).secret.lease_id

    async def list_valid(self, *tokens):
        return [token for token in tokens if await self.is_valid(token, "team/")]

    async def find_alias_path(self, auth):
        (alias,) = (await self.node.request("read", f"identity/entity/id/{auth.entity_id}")).data["aliases"]
        return f"identity/entity-alias/id/{alias['id']}"

    def list_tombstones(self):
        return [key for key in list_keys(self.node) if "lease/tombstone/" in key]


@pytest.fixture
async def logins():
    """The removal task makes progress only within `run_due_work`."""
    async with running_node() as node:
        logins = await Logins(node).set_up()
        for prefix in ("", "team/"):
            for method in ("approle", "userpass"):
                await logins.write(f"{prefix}sys/auth/{method}", type=method)
        await logins.run_due_work(60)  # tasks start some seconds after a node becomes active
        run_due_work = logins.run_due_work
        is_running = asyncio.Event()
        remove = deletions.DeletionService.remove_invalidated_tokens

        async def remove_when_allowed(*arguments):
            await is_running.wait()
            return await remove(*arguments)

        async def allow_due_work(seconds=0.0):
            is_running.set()
            await run_due_work(seconds)
            is_running.clear()

        logins.run_due_work = allow_due_work
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(deletions.DeletionService, "remove_invalidated_tokens", remove_when_allowed)
            yield logins


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("kind", RECORDS)
async def test_deletion_ends_tokens_and_descendants_before_the_task_and_for_good(logins, kind, prefix):
    logins.prefix = prefix
    token = await logins.issue(kind)
    bystander = await logins.issue(kind, "ab")
    child = await logins.create_token(token, prefix + "auth/token/create")
    team_child = await logins.create_token(child, "team/auth/token/create")
    tokens = [
        token,
        child,
        team_child,
        await logins.create_token(team_child, "team/auth/token/create"),
        await logins.create_token(child, "team/auth/token/create", type="batch"),
    ]
    assert await logins.list_valid(*tokens) == tokens
    await logins.delete(kind)
    with pytest.raises(InvalidToken):  # an agent logs in again only after this error
        await logins.node.request("read", prefix + "kv/data/db", token)
    assert await logins.list_valid(*tokens, bystander) == [bystander]
    assert logins.list_tombstones()
    await logins.run_due_work()
    assert await logins.list_valid(*tokens, bystander) == [bystander]
    assert logins.list_tombstones() == []


@pytest.mark.parametrize("kind", RECORDS)
async def test_record_of_the_same_name_revives_no_token_and_keeps_its_own(logins, kind):
    first = await logins.issue(kind)
    await logins.delete(kind)
    second = await logins.issue(kind)
    child = await logins.create_token(second)
    await logins.write("auth/token/renew-self", second)
    assert await logins.list_valid(first, second, child) == [second, child]
    await logins.run_due_work()
    assert await logins.list_valid(first, second, child) == [second, child]
    await logins.delete(kind)
    assert await logins.list_valid(first, second, child) == []


async def test_second_deletion_during_the_scan_is_not_forgotten(logins, monkeypatch):
    tokens = [await logins.issue("role")]
    await logins.delete("role")
    scan = deletions.DeletionService._remove_mount_tokens

    async def scan_then_replace_the_role(service, mount_path):
        await scan(service, mount_path)
        if len(tokens) == 1:
            tokens.append(await logins.issue("role"))
            await logins.delete("role")

    monkeypatch.setattr(deletions.DeletionService, "_remove_mount_tokens", scan_then_replace_the_role)
    await logins.run_due_work()
    assert (len(tokens), await logins.list_valid(*tokens), logins.list_tombstones()) == (2, [], [])


async def test_deletion_affects_only_its_own_mount_and_namespace(logins):
    user = await logins.issue("user")
    logins.prefix = "team/"
    team_role = await logins.issue("role")
    logins.prefix = ""
    await logins.write("sys/auth/approle2", type="approle")
    await logins.write("auth/approle2/role/a", role_id="id", bind_secret_id=False, token_bound_cidrs="127.0.0.1")
    await logins.write("auth/approle2/role/a", token_policies="all")
    other_mount = (await logins.write("auth/approle2/login", "", role_id="id")).auth.client_token
    impostor = await logins.create_token("root", meta={"role_name": "a"})
    other_case = await logins.issue("token role", "A")
    for kind in ROLES:
        await logins.create(kind)
        await logins.delete(kind)
    tokens = [user, team_role, other_mount, impostor, other_case]
    assert await logins.list_valid(*tokens) == tokens
    await logins.run_due_work()
    assert await logins.list_valid(*tokens) == tokens


async def test_deleting_a_role_ends_no_token_whose_alias_has_its_name(logins):
    await logins.create("token role")
    await logins.write("auth/token/roles/b", allowed_entity_aliases=["a"], orphan=True)
    token = await logins.create_token("root", "auth/token/create/b", entity_alias="a")
    await logins.delete("token role")
    assert await logins.list_valid(token) == [token]


async def test_deleting_a_user_ends_no_token_of_another_user_with_the_same_entity(logins):
    await logins.create("user")
    await logins.create("user", "b")
    auth = await logins.authenticate("user")
    await logins.write(await logins.find_alias_path(auth), name="b")
    await logins.delete("user", "b")
    assert await logins.list_valid(auth.client_token) == [auth.client_token]


@pytest.mark.parametrize("kind", RECORDS)
async def test_changing_a_record_or_deleting_a_missing_one_ends_nothing(logins, kind):
    token = await logins.issue(kind)
    await logins.create(kind, token_num_uses=9)
    await logins.delete(kind, "missing")
    assert (await logins.list_valid(token), logins.list_tombstones()) == ([token], [])


# --- leases


async def create_leases(logins, token):
    """Return leases of a token, of its child and of its batch child, here and in a descendant namespace."""
    owners = [token, await logins.create_token(token), await logins.create_token(token, type="batch")]
    return {await logins.lease(owner, prefix) for owner in owners for prefix in ("", "team/")}


async def test_deleting_a_user_revokes_its_leases(logins):
    await create_leases(logins, await logins.issue("user"))
    kept = await logins.lease(await logins.issue("user", "b"))
    await logins.delete("user")
    await logins.run_due_work()
    assert logins.accounts.existing == {kept}


@pytest.mark.parametrize("kind", ROLES)
async def test_leases_of_a_deleted_role_run_to_their_expiry_and_no_renewal_extends_them(logins, kind):
    leases = await create_leases(logins, await logins.issue(kind))
    await logins.delete(kind)
    await logins.run_due_work(LEASE_SECONDS - 10)
    assert logins.accounts.existing == leases
    assert [key for key in list_keys(logins.node) if "lease/token/" in key or "token/parent/" in key] == []
    for lease_id in leases:
        assert (await logins.write("sys/leases/renew", lease_id=lease_id)).secret.ttl == 10
    await logins.run_due_work(11)
    assert logins.accounts.existing == set()


async def test_token_with_more_leases_than_fit_in_one_transaction_keeps_all(logins):
    token = await logins.issue("role")
    leases = {await logins.lease(token) for _ in range(70)}
    await logins.delete("role")
    await logins.run_due_work()
    assert (logins.accounts.existing, logins.list_tombstones()) == (leases, [])


@pytest.mark.parametrize(("deleted_after", "is_kept"), [(59, True), (60, False)])
async def test_token_that_expires_before_the_task_reaches_it_keeps_its_leases(logins, deleted_after, is_kept):
    lease_id = await logins.lease(await logins.issue("role", token_ttl=60))
    logins.node.time += deleted_after
    await logins.delete("role")
    logins.node.time += 2
    await logins.node.core.components.expiration.scan_due(with_tasks=False)
    await logins.run_due_work()
    assert (lease_id in logins.accounts.existing) == is_kept


@pytest.mark.parametrize("limit", ["token_max_ttl", "token_explicit_max_ttl"])
async def test_deleting_a_role_does_not_let_a_lease_outlast_the_limit_of_its_token(logins, limit):
    leases = await create_leases(logins, await logins.issue("role", token_ttl=60, **{limit: 120}))
    await logins.delete("role")
    await logins.run_due_work()
    await logins.run_due_work(119)
    assert logins.accounts.existing == leases
    await logins.run_due_work(2)
    assert logins.accounts.existing == set()


async def test_offboarding_revokes_the_leases_that_a_deleted_role_has_left(logins):
    await logins.create("role")
    auth = await logins.authenticate("role")
    await create_leases(logins, auth.client_token)
    await logins.lease(await logins.create_token(auth.client_token, "team/auth/token/create"), "team/")
    await logins.delete("role")
    await logins.run_due_work()
    await logins.offboard(auth)
    await logins.run_due_work()
    assert logins.accounts.existing == set()


async def test_revoking_the_mount_before_the_task_runs_revokes_the_leases(logins):
    await logins.lease(await logins.issue("role"))
    await logins.delete("role")
    await logins.write("sys/leases/revoke-prefix/auth/approle")
    await logins.run_due_work()
    assert logins.accounts.existing == set()


@pytest.mark.parametrize(
    ("kind", "operation", "path"),
    [
        ("role", "update", "sys/leases/revoke-prefix/auth/approle"),
        ("role", "update", "sys/leases/revoke-force/auth/approle/login"),
        ("role", "delete", "sys/auth/approle"),
        ("token role", "update", "sys/leases/revoke-prefix/auth/token/create/a"),
    ],
)
@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_revoking_the_path_of_a_deleted_role_revokes_the_leases_that_it_has_left(
    logins, prefix, kind, operation, path
):
    logins.prefix = prefix
    token = await logins.issue(kind)
    for owner in (token, await logins.create_token(token, prefix + "auth/token/create")):
        await logins.lease(owner, prefix)
    kept = await logins.lease(await logins.issue("token role", "ab"), prefix)
    await logins.delete(kind)
    await logins.delete("token role", "ab")
    await logins.run_due_work()
    await logins.node.request(operation, prefix + path)
    await logins.run_due_work()
    assert logins.accounts.existing == {kept}
    assert len({key.rpartition("/")[2] for key in list_keys(logins.node) if "lease/detached/" in key}) == 1


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("is_removed", [False, True], ids=["before the task", "after the task"])
@pytest.mark.parametrize("route", ["revoke", "revoke-accessor"])
@pytest.mark.parametrize("revokes_child", [False, True])
async def test_revoking_a_token_of_a_deleted_role_revokes_its_leases(logins, prefix, is_removed, route, revokes_child):
    logins.prefix = prefix
    await logins.create("role")
    parent = await logins.authenticate("role")
    child = (await logins.write(prefix + "auth/token/create", parent.client_token)).auth
    other = await logins.authenticate("role")
    leases = [await logins.lease(auth.client_token, prefix) for auth in (other, parent, child)]
    await logins.delete("role")
    if is_removed:
        await logins.run_due_work()
    auth = child if revokes_child else parent
    field = {"token": auth.client_token} if route == "revoke" else {"accessor": auth.accessor}
    await logins.node.request("update", f"{prefix}auth/token/{route}", "root", field)
    await logins.run_due_work()
    assert logins.accounts.existing == set(leases[: 2 if revokes_child else 1])
    await logins.run_due_work(LEASE_SECONDS + 1)
    assert not [key for key in list_keys(logins.node) if "lease/detached/" in key]


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("route", ["revoke", "revoke-accessor"])
@pytest.mark.parametrize("depth", [1, 2])
async def test_revoking_a_token_between_a_deleted_role_and_a_lease_revokes_the_lease(logins, prefix, route, depth):
    logins.prefix = prefix
    await logins.create("role")
    chain = [await logins.authenticate("role")]
    for _ in range(3):
        child = await logins.write(prefix + "auth/token/create", chain[-1].client_token)
        chain.append(child.auth)
    leases = [await logins.lease(auth.client_token, prefix) for auth in chain]
    await logins.delete("role")
    await logins.run_due_work()
    field = {"token": chain[depth].client_token} if route == "revoke" else {"accessor": chain[depth].accessor}
    await logins.node.request("update", f"{prefix}auth/token/{route}", "root", field)
    await logins.run_due_work()
    assert logins.accounts.existing == set(leases[:depth])


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("route", ["revoke", "revoke-accessor", "revoke-orphan"])
async def test_revoking_the_parent_of_a_deleted_token_roles_token_revokes_its_lease(logins, prefix, route):
    await logins.write(prefix + RECORDS["token role"] + "a", allowed_policies="all")
    parents = [(await logins.write(prefix + "auth/token/create", policies=["all"])).auth for _ in range(2)]
    tokens = [await logins.create_token(each.client_token, prefix + "auth/token/create/a") for each in parents]
    leases = [await logins.lease(token, prefix) for token in tokens]
    await logins.node.request("delete", prefix + RECORDS["token role"] + "a")
    await logins.run_due_work()
    field = {"accessor": parents[0].accessor} if route == "revoke-accessor" else {"token": parents[0].client_token}
    await logins.node.request("update", f"{prefix}auth/token/{route}", "root", field)
    await logins.run_due_work()
    assert logins.accounts.existing == set(leases if route == "revoke-orphan" else leases[1:])


async def test_deleted_token_role_keeps_the_lease_of_a_token_whose_parent_is_in_an_ancestor_namespace(logins):
    path = "team/" + RECORDS["token role"] + "a"
    await logins.write(path, allowed_policies="all")
    token = await logins.create_token("root", "team/auth/token/create/a")
    lease = await logins.lease(token, "team/")
    await logins.node.request("delete", path)
    await logins.run_due_work()
    assert (logins.list_tombstones(), logins.accounts.existing) == ([], {lease})


async def test_revoking_a_path_in_a_namespace_keeps_the_leases_of_a_deleted_role_of_its_ancestor(logins):
    token = await logins.issue("role")
    owners = (token, await logins.create_token(token, "team/auth/token/create"))
    leases = {await logins.lease(owner, "team/") for owner in owners}
    await logins.delete("role")
    await logins.run_due_work()
    await logins.write("team/sys/leases/revoke-prefix/auth/approle")
    await logins.run_due_work()
    assert logins.accounts.existing == leases


@pytest.mark.parametrize(("kind", "is_kept"), [("user", False), ("role", True)])
async def test_deleting_an_entity_revokes_the_leases_of_a_person_but_not_of_an_application(logins, kind, is_kept):
    await logins.create(kind)
    auth = await logins.authenticate(kind)
    lease_id = await logins.lease(auth.client_token)
    target = (await logins.write("identity/entity", name="target")).data["id"]
    await logins.write("identity/entity/merge", to_entity_id=target, from_entity_ids=[auth.entity_id])
    await logins.node.request("delete", f"identity/entity/id/{target}")
    later = (await logins.authenticate(kind)).client_token
    await logins.run_due_work()
    assert (lease_id in logins.accounts.existing) == is_kept
    assert await logins.list_valid(auth.client_token, later) == [later]


@pytest.mark.parametrize(("kind", "is_kept"), [("user", False), ("role", True)])
async def test_deleting_an_entity_after_its_alias_revokes_the_leases_of_a_person(logins, kind, is_kept):
    await logins.create(kind)
    auth = await logins.authenticate(kind)
    lease_id = await logins.lease(auth.client_token)
    await logins.node.request("delete", await logins.find_alias_path(auth))
    await logins.node.request("delete", f"identity/entity/id/{auth.entity_id}")
    await logins.run_due_work()
    assert (lease_id in logins.accounts.existing) == is_kept


# --- a lost policy


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("suffix", ["", "/policies"])
async def test_user_who_loses_a_policy_loses_their_tokens_but_not_their_leases(logins, prefix, suffix):
    logins.prefix = prefix
    await logins.write(prefix + RECORDS["user"] + "a", password=PASSWORD, token_policies="all,admin")
    token = (await logins.authenticate("user")).client_token
    child = await logins.create_token(token, prefix + "auth/token/create")
    lease_id = await logins.lease(child, prefix)
    for policies in ("all,ADMIN,wiki,default", "all,admin,wiki"):
        await logins.write(f"{prefix}{RECORDS['user']}a{suffix}", token_policies=policies)
    assert await logins.list_valid(token, child) == [token, child]
    await logins.write(f"{prefix}{RECORDS['user']}a{suffix}", token_policies="all,wiki")
    later = (await logins.authenticate("user")).client_token
    assert await logins.list_valid(token, child, later) == [later]
    await logins.run_due_work()
    assert (await logins.list_valid(token, child, later), logins.accounts.existing) == ([later], {lease_id})


@pytest.mark.parametrize("deleted", ["user", "entity"])
async def test_deleting_a_demoted_person_revokes_the_leases_that_the_demotion_has_left(logins, deleted):
    leases, entity_ids = [], []
    for name in ("a", "b"):
        await logins.create("user", name)
        auth = await logins.authenticate("user", name)
        leases.append(await logins.lease(auth.client_token))
        entity_ids.append(auth.entity_id)
        await logins.write(RECORDS["user"] + name, token_policies="wiki")
    await logins.run_due_work()
    path = RECORDS["user"] + "a" if deleted == "user" else f"identity/entity/id/{entity_ids[0]}"
    await logins.node.request("delete", path)
    await logins.run_due_work()
    assert logins.accounts.existing == {leases[1]}


async def test_demoting_a_namesake_does_not_save_the_leases_of_a_deleted_user(logins):
    await logins.lease(await logins.issue("user"))
    await logins.delete("user")
    await logins.create("user")
    await logins.write(RECORDS["user"] + "a", token_policies="wiki")
    await logins.run_due_work()
    assert logins.accounts.existing == set()


@pytest.mark.parametrize(
    ("method", "path", "field"),
    [
        ("ldap", "users/a", "policies"),
        ("okta", "users/a", "policies"),
        ("radius", "users/a", "policies"),
        ("github", "map/users/a", "value"),
    ],
)
async def test_mapped_user_who_loses_a_policy_loses_their_tokens(logins, method, path, field):
    await logins.write(f"sys/auth/{method}", type=method)
    await logins.write(f"auth/{method}/{path}", **{field: "all"})
    components = logins.node.core.components
    entity_id = await components.identity.ensure_entity(components.mounts.get(f"auth/{method}/"), "a", {}, None)
    draft = TokenEntry(key="", policies=("all",), path=f"auth/{method}/login", creation_time=logins.node.time)
    drafts = (replace(draft, meta={"username": "a"}), replace(draft, meta={"username": "a "}, entity_id=entity_id))
    tokens = [(await components.tokens.create(each))[0] for each in drafts]
    await logins.write(f"auth/{method}/{path}", **{field: "all,wiki"})
    assert await logins.list_valid(*tokens) == tokens
    await logins.write(f"auth/{method}/{path}", **{field: "wiki"})
    assert await logins.list_valid(*tokens) == []


@pytest.mark.parametrize(
    ("kind", "fields", "is_renewed"),
    [
        ("role", {"token_policies": "wiki"}, False),
        ("role", {"token_policies": "ALL,wiki", "token_ttl": 60}, True),
        ("token role", {"allowed_policies": "wiki"}, False),
        ("token role", {"allowed_policies": "", "allowed_policies_glob": "w*"}, False),
        ("token role", {"disallowed_policies": "all"}, False),
        ("token role", {"disallowed_policies_glob": "a*"}, False),
        ("token role", {"allowed_policies": "all,wiki", "disallowed_policies": "default"}, True),
        ("token role", {"allowed_policies": "", "allowed_policies_glob": "a*"}, True),
        ("token role", {"allowed_policies": ""}, True),
        ("token role", {"disallowed_policies_glob": "*"}, True),  # the SCIM guide closes its role like this
    ],
)
async def test_token_is_not_renewed_with_a_policy_that_its_role_has_lost(logins, kind, fields, is_renewed):
    token = await logins.issue(kind, token_period=600)
    await logins.write(RECORDS[kind] + "a", **fields)
    with nullcontext() if is_renewed else pytest.raises(BadRequest, match='no longer grants the policy "all"'):
        await logins.write("auth/token/renew-self", token)
    assert await logins.list_valid(token) == [token]


# --- a namesake


async def test_namesake_of_a_deleted_user_gets_neither_its_entity_nor_its_lockout(logins):
    await logins.create("user")
    first = await logins.authenticate("user")
    await logins.write("identity/group", name="admins", policies=["admin"], member_entity_ids=[first.entity_id])
    for _ in range(5):
        await logins.node.expect_error("update", "auth/userpass/login/a", "", password="wrong")
    components = logins.node.core.components
    with components.scope.view("").transaction() as tx:
        accessor = components.mounts.get("auth/userpass/").accessor
        components.imported_lockouts.put(tx, ImportedLockout("root", accessor, "a", logins.node.time + 900))
    await tx.commit()
    with pytest.raises(PermissionDenied):
        await logins.authenticate("user")
    await logins.delete("user", "A")
    logins.node.time += ALIAS_RETENTION_SECONDS
    await logins.create("user")
    second = await logins.authenticate("user")
    assert (second.entity_id != first.entity_id, second.identity_policies or []) == (True, [])
    assert (await logins.node.request("read", f"identity/entity/id/{first.entity_id}")).data["aliases"] == []
    assert list_keys(logins.node, "core/takeover/lockouts") == ["salt"]


async def delete_user_with_entity(logins):
    """Delete the user `a` after a login, and return the path of its entity."""
    await logins.create("user")
    path = f"{logins.prefix}identity/entity/id/{(await logins.authenticate('user')).entity_id}"
    await logins.write(path, name="alice", policies=["no-payroll"])
    await logins.delete("user")
    return path


async def count_aliases(logins, entity_path):
    return len((await logins.node.request("read", entity_path)).data["aliases"])


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_replaced_user_keeps_its_entity_and_the_response_names_it(logins, prefix):
    logins.prefix = prefix
    await delete_user_with_entity(logins)
    await logins.run_due_work(ALIAS_RETENTION_SECONDS - 1)
    (warning,) = (await logins.write(prefix + RECORDS["user"] + "A", password=PASSWORD)).warnings
    assert 'entity "alice"' in warning
    await logins.run_due_work(ALIAS_RETENTION_SECONDS)
    assert list((await logins.authenticate("user")).identity_policies) == ["no-payroll"]


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_alias_is_removed_ten_minutes_after_the_last_deletion(logins, prefix):
    logins.prefix = prefix
    path = await delete_user_with_entity(logins)
    await logins.run_due_work(300)
    await logins.create("user")
    await logins.delete("user")
    await logins.run_due_work(ALIAS_RETENTION_SECONDS - 1)
    assert await count_aliases(logins, path) == 1
    await logins.run_due_work(1)
    assert await count_aliases(logins, path) == 0


async def test_new_user_without_a_deleted_namesake_gets_no_warning(logins):
    assert not await logins.write(RECORDS["user"] + "a", password=PASSWORD)


@pytest.mark.parametrize("deleted", ["entity", "alias"])
async def test_removal_of_an_alias_that_is_gone_succeeds(logins, deleted):
    path = await delete_user_with_entity(logins)
    (alias,) = (await logins.node.request("read", path)).data["aliases"]
    await logins.node.request("delete", path if deleted == "entity" else f"identity/entity-alias/id/{alias['id']}")
    await logins.run_due_work(ALIAS_RETENTION_SECONDS)
    assert not [key for key in list_keys(logins.node) if alias["id"] in key]


async def test_alias_stays_if_its_entity_was_disabled_when_the_user_was_deleted(logins):
    await logins.create("user")
    path = f"identity/entity/id/{(await logins.authenticate('user')).entity_id}"
    await logins.write(path, disabled=True)
    await logins.delete("user")
    await logins.write(path, disabled=False)
    await logins.run_due_work(ALIAS_RETENTION_SECONDS)
    assert await count_aliases(logins, path) == 1


@pytest.mark.parametrize("change", ["entity is disabled", "alias is written", "older node creates the user"])
async def test_alias_of_a_deleted_user_stays_if_it_is_needed_again(logins, monkeypatch, change):
    path = await delete_user_with_entity(logins)
    if change == "entity is disabled":
        await logins.write(path, disabled=True)
    elif change == "alias is written":
        (alias,) = (await logins.node.request("read", path)).data["aliases"]
        await logins.write(f"identity/entity-alias/id/{alias['id']}", name="b")
    else:
        monkeypatch.setattr(MountSystemView, "claim_alias", lambda *_: "")
        await logins.create("user")
    await logins.run_due_work(ALIAS_RETENTION_SECONDS)
    assert await count_aliases(logins, path) == 1


async def test_auth_method_returns_from_the_trash_without_the_alias_of_a_deleted_user(logins):
    path = await delete_user_with_entity(logins)
    await logins.node.request("delete", "sys/auth/userpass")
    await logins.write("sys/trash/auth/userpass")
    assert await count_aliases(logins, path) == 0


@pytest.mark.parametrize("prefix", ["", "team/"])
@pytest.mark.parametrize("route", ["id", "name", "batch"])
async def test_disabled_entity_is_deleted_only_after_its_user(logins, monkeypatch, prefix, route):
    monkeypatch.setattr(entity_paths, "_DELETE_BATCH_SIZE", 1)
    logins.prefix = prefix
    await logins.create("user")
    entity_id = (await logins.authenticate("user")).entity_id
    path = f"{prefix}identity/entity"
    await logins.write(f"{path}/id/{entity_id}", name="alice", disabled=True)
    other_id = (await logins.write(path, name="other")).data["id"]
    request = {
        "id": ("delete", f"{path}/id/{entity_id}"),
        "name": ("delete", f"{path}/name/alice"),
        "batch": ("update", f"{path}/batch-delete", "root", {"entity_ids": [other_id, entity_id]}),
    }[route]
    with pytest.raises(BadRequest, match=r"first delete auth/userpass/users/a$"):
        await logins.node.request(*request)
    with pytest.raises(PermissionDenied):
        await logins.authenticate("user")
    assert await count_aliases(logins, f"{path}/id/{other_id}") == 0
    await logins.delete("user")
    await logins.node.request(*request)
    assert (await logins.write(path, name="alice")).data["id"] != entity_id


@pytest.mark.parametrize(("method", "name"), [("approle", "a"), ("ldap", "a"), ("userpass", "../a")])
async def test_disabled_entity_is_deleted_if_its_alias_names_no_local_user(logins, method, name):
    await logins.write("sys/auth/other", type=method)
    await logins.create("user")
    if method == "approle":
        await logins.write("auth/other/role/a", token_policies="all")
    elif method == "ldap":
        await logins.write("auth/other/users/a", policies="all")
    components = logins.node.core.components
    entity_id = await components.identity.ensure_entity(components.mounts.get("auth/other/"), name, {}, None)
    await logins.write(f"identity/entity/id/{entity_id}", disabled=True)
    await logins.node.request("delete", f"identity/entity/id/{entity_id}")
    assert components.identity.get_entity(entity_id) is None


async def test_user_who_is_created_again_stays_disabled(logins):
    await logins.create("user")
    await logins.write(f"identity/entity/id/{(await logins.authenticate('user')).entity_id}", disabled=True)
    await logins.delete("user")
    await logins.run_due_work(ALIAS_RETENTION_SECONDS)
    await logins.create("user")
    with pytest.raises(PermissionDenied):
        await logins.authenticate("user")


@pytest.mark.parametrize("target", ["entity", "group", "parent group", "other group"])
async def test_user_who_is_created_again_still_needs_the_second_factor_of_their_entity(logins, target):
    async def create_group(name, **fields):
        return (await logins.write("identity/group", name=name, **fields)).data["id"]

    await logins.create("user")
    entity_id = (await logins.authenticate("user")).entity_id
    ids = {"group": await create_group("inner", member_entity_ids=[entity_id])}
    ids["parent group"] = await create_group("outer", member_group_ids=[ids["group"]])
    ids["other group"] = await create_group("other")
    method_id = (await logins.write("identity/mfa/method/totp", issuer="test")).data["method_id"]
    await logins.write("identity/mfa/method/totp/admin-generate", method_id=method_id, entity_id=entity_id)
    targets = {"identity_entity_ids": [entity_id]} if target == "entity" else {"identity_group_ids": [ids[target]]}
    await logins.write("identity/mfa/login-enforcement/totp", mfa_method_ids=[method_id], **targets)
    await logins.delete("user")
    await logins.run_due_work(ALIAS_RETENTION_SECONDS)
    await logins.create("user")
    auth = await logins.authenticate("user")
    assert bool(auth.client_token) == (target == "other group")
    assert auth.entity_id != entity_id or auth.mfa_requirement


async def test_deleting_a_user_keeps_an_alias_that_a_scim_client_manages(logins):
    accessor = logins.node.core.components.mounts.get("auth/userpass/").accessor
    await logins.write(
        "identity/scim/client/hr", access_grant_principal=logins.ann.entity_id, alias_mount_accessor=accessor
    )
    user = {"schemas": ["urn:ietf:params:scim:schemas:core:2.0:User"], "userName": "a", "externalId": "a"}
    await logins.write("identity/scim/v2/Users", logins.ann.client_token, **user)
    await logins.create("user")
    first = await logins.authenticate("user")
    await logins.delete("user")
    await logins.run_due_work(ALIAS_RETENTION_SECONDS)
    await logins.create("user")
    second = await logins.authenticate("user")
    assert second.entity_id == first.entity_id
    assert await logins.list_valid(first.client_token, second.client_token) == [second.client_token]


async def test_namespace_at_its_byte_limit_can_delete_a_role(logins):
    logins.prefix = "team/"
    token = await logins.issue("token role")
    await logins.write("sys/quotas/namespace/team", max_bytes=1)
    await logins.delete("token role")
    assert await logins.list_valid(token) == []


# --- logins in flight


def interrupt_once(monkeypatch, kind, interruption):
    """Run `interruption` at the last wait before the next token of this kind of record is stored."""
    owner, name = (
        (CoreTokenSupport, "require_approval_and_mfa_inherited")
        if kind == "token role"
        else (LoginProcessor, "_apply_updates")
    )
    real = getattr(owner, name)

    async def interrupted(*arguments):
        monkeypatch.setattr(owner, name, real)
        await real(*arguments)
        await interruption()

    monkeypatch.setattr(owner, name, interrupted)


@pytest.mark.parametrize("stage", ["in flight", "applied", "recreated"])
@pytest.mark.parametrize("kind", RECORDS)
async def test_login_fails_if_its_record_is_deleted_meanwhile(logins, monkeypatch, kind, stage):
    await logins.create(kind)

    async def delete():
        if stage == "in flight":
            deletion = logins.delete(kind)
            deletion.send(None)  # up to the wait for its commit
            deletion.close()
            return
        await logins.delete(kind)
        if stage == "recreated":
            await logins.run_due_work()
            await logins.create(kind)

    interrupt_once(monkeypatch, kind, delete)
    with pytest.raises(BadRequest, match="deleted or changed during the request"):
        await logins.authenticate(kind)


@pytest.mark.parametrize("change", ["update", "other deletion"])
@pytest.mark.parametrize("kind", RECORDS)
async def test_login_passes_if_its_record_is_updated_or_another_is_deleted(logins, monkeypatch, kind, change):
    await logins.create(kind)
    await logins.create(kind, "b")
    interrupt_once(
        monkeypatch,
        kind,
        lambda: logins.create(kind, token_num_uses=9) if change == "update" else logins.delete(kind, "b"),
    )
    assert await logins.list_valid((await logins.authenticate(kind)).client_token)


async def test_approle_login_fails_if_its_role_is_replaced_while_a_use_is_consumed(logins, monkeypatch):
    await logins.create("role", secret_id_num_uses=2)

    async def consume_then_replace_the_role(engine, key):
        is_consumed = await secret_id_store.consume_use(engine, key)
        await logins.delete("role")
        await logins.create("role")
        return is_consumed

    monkeypatch.setattr("strongroom_node.auth.approle.login.consume_use", consume_then_replace_the_role)
    with pytest.raises(BadRequest, match="invalid role or secret ID"):
        await logins.authenticate("role")
