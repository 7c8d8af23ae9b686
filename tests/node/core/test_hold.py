"""The hold after a takeover: what the core enforces for every engine, including plugins that know nothing of it."""

import math
from dataclasses import replace

import msgspec
import pytest
from support.harness.hold import DAY, activate, run_all_work, start_hold
from support.harness.namespaces import Accounts, create_namespaces, create_token
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, PEOPLE

from strongroom_node.http.errors import map_error_to_status
from strongroom_node.sdk.engine import Engine, EngineType, SecretType
from strongroom_node.sdk.errors import BadRequest, ClusterOnHold
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.response import Secret
from strongroom_node.sdk.tasks import TaskType


@pytest.fixture(params=["", "team/"])
async def prefix(request, node):
    if request.param:
        await create_namespaces(node, "team")
    return request.param


@pytest.fixture
async def accounts(node, prefix):
    accounts = Accounts().install(node)
    node.core.namespaces.evict(next(iter(node.core.namespaces._open_runtimes), ""))
    await node.request("update", f"{prefix}sys/mounts/db", type="accounts")
    return accounts


async def mount_plugin(node, prefix="", **declarations):
    kind = EngineType(name="custom", summary="A plugin.", create=Engine, **declarations)
    node.core.namespaces.register(lambda _runtime: kind)
    node.core.namespaces.evict(next(iter(node.core.namespaces._open_runtimes), ""))
    await node.request("update", f"{prefix}sys/mounts/plugin", type="custom")


async def expect_hold(node, operation, path, **fields):
    status, messages = map_error_to_status(await node.expect_error(operation, path, **fields))
    assert status == 503
    assert "operator activate" in messages[0]


async def test_lease_creation_renewal_and_forced_revocation_are_rejected_during_the_takeover_hold(
    node, prefix, accounts
):
    lease_id = (await node.request("read", f"{prefix}db/creds")).secret.lease_id
    await start_hold(node)
    await expect_hold(node, "read", f"{prefix}db/creds")
    await expect_hold(node, "update", f"{prefix}sys/leases/renew", lease_id=lease_id)
    await expect_hold(node, "update", f"{prefix}sys/leases/revoke-force/db")
    await expect_hold(node, "update", f"{prefix}sys/remount", **{"from": "db", "to": "other"})
    await expect_hold(node, "delete", f"{prefix}sys/mounts/db")
    await run_all_work(node, 1)
    assert (await node.request("update", f"{prefix}sys/leases/lookup", lease_id=lease_id)).data["ttl"] > 0
    await activate(node)
    assert accounts.existing == {lease_id}
    await node.request("read", f"{prefix}db/creds")  # the mount is not tainted


@pytest.mark.parametrize("cause", ["expiry", "revoke", "revoke-prefix", "token"])
async def test_takeover_hold_defers_a_revocation_until_activation_without_counting_failed_attempts(
    node, prefix, accounts, cause
):
    token = await create_token(node, prefix)
    lease_id = (await node.request("read", f"{prefix}db/creds", token)).secret.lease_id
    await start_hold(node)
    if cause == "token":
        await node.request("update", f"{prefix}auth/token/revoke-self", token)
    elif cause != "expiry":
        path = "revoke" if cause == "revoke" else "revoke-prefix/db"
        response = await node.request("update", f"{prefix}sys/leases/{path}", lease_id=lease_id, sync=True)
        assert (response.status, "operator activate" in response.warnings[0]) == (202, True)
    for _ in range(12 if cause == "expiry" else 1):
        await run_all_work(node, 3601 if cause == "expiry" else 1)
    assert accounts.existing == {lease_id}
    components = next(iter(node.core.namespaces._open_runtimes.values())).components if prefix else node.core.components
    assert components.leases.get_stored(lease_id).attempts == 0
    assert components.expiration.revocation_queues.get_next_probe_time() is None
    await activate(node)
    assert accounts.existing == set()


async def test_already_queued_revocation_does_not_run_during_the_takeover_hold(node):
    accounts = Accounts().install(node)
    await node.request("update", "sys/mounts/db", type="accounts")
    lease_id = (await node.request("read", "db/creds")).secret.lease_id
    components = node.core.components
    await start_hold(node)
    assert components.expiration.revocation_queues.try_enqueue(components.leases.get_stored(lease_id))
    await run_all_work(node)
    assert (accounts.existing, components.leases.get_stored(lease_id).attempts) == ({lease_id}, 0)


async def test_mount_with_unleased_external_objects_cannot_be_disabled_during_the_takeover_hold(node, prefix, accounts):
    await start_hold(node)
    await expect_hold(node, "delete", f"{prefix}sys/mounts/db")
    await node.request("update", f"{prefix}sys/remount", **{"from": "db", "to": "other"})
    assert accounts.torn_down == set()


@pytest.mark.parametrize("force", [False, True])
async def test_takeover_hold_rejects_a_namespace_deletion_only_if_it_would_change_an_external_system(node, force):
    accounts = Accounts().install(node)
    await create_namespaces(node, "team", "plain")
    await node.request("update", "team/sys/mounts/db", type="accounts")
    await start_hold(node)
    await expect_hold(node, "delete", "sys/namespaces/team", force=force)
    await node.request("delete", "sys/namespaces/plain", force=force)
    await run_all_work(node, 1)
    assert (await node.request("list", "sys/namespaces")).data["keys"] == ["team/"]
    assert accounts.torn_down == set()


async def test_pending_namespace_deletion_is_deferred_until_the_takeover_is_activated(node):
    accounts = Accounts().install(node)
    (namespace_id,) = await create_namespaces(node, "team")
    await node.request("update", "team/sys/mounts/db", type="accounts")
    await node.request("read", "team/db/creds")
    await start_hold(node)
    store = node.core.namespaces.store
    with store.transaction() as tx:
        store.put(tx, msgspec.structs.replace(store.get(namespace_id), tainted=True, is_forced=True))
    await tx.commit()
    await run_all_work(node, DAY)
    assert (len(accounts.existing), accounts.torn_down) == (1, set())
    await activate(node)
    assert (accounts.existing, accounts.torn_down) == (set(), {"team/db/"})


async def test_plugin_tasks_and_periodic_hooks_are_deferred_until_the_takeover_is_activated(node, prefix):
    runs = []

    async def schedule(engine, _request):
        with engine.view.transaction() as tx:
            engine.system.schedule(tx, "rotate", "a", node.time + 100)
        await tx.commit()

    async def rotate(_engine, _name):
        runs.append("task")

    async def tidy(_engine):
        runs.append("periodic")
        return math.inf

    paths = (Path("schedule", update=schedule),)
    await mount_plugin(node, prefix, paths=paths, tasks=(TaskType("rotate", rotate),), periodic=tidy)
    await node.request("update", f"{prefix}plugin/schedule")
    await start_hold(node)
    await expect_hold(node, "update", f"{prefix}plugin/schedule")
    for _ in range(2):
        await run_all_work(node, DAY)
    assert runs == []
    await activate(node)
    assert sorted(runs) == ["periodic", "task"]


@pytest.mark.parametrize("path", ["intent", "active"])
async def test_takeover_hold_fails_a_plugin_read_with_undeclared_side_effects_before_its_external_call(node, path):
    async def begin(engine, request):
        await engine.system.prepare_intent(request, Secret("account", ttl=60)).begin()

    async def check(engine, _request):
        await engine.system.require_active()

    await mount_plugin(node, paths=(Path("intent", read=begin), Path("active", read=check)))
    await start_hold(node)
    await expect_hold(node, "read", f"plugin/{path}")


async def do_nothing(*_arguments):
    return None


@pytest.mark.parametrize(
    "declaration",
    [
        {"list_external_systems": lambda _engine: ()},
        {"tear_down": do_nothing},
        {"secrets": (SecretType("a", do_nothing),)},
    ],
    ids=lambda declaration: next(iter(declaration)),
)
async def test_takeover_hold_blocks_paths_of_an_engine_that_uses_external_systems_unless_they_set_works_on_hold(
    node, declaration
):
    path = Path("new", update=do_nothing, delete=do_nothing, read=do_nothing, side_effects=True)
    await mount_plugin(
        node, paths=(path, replace(path, pattern="declared", allowed_during_takeover_hold=True)), **declaration
    )
    await start_hold(node)
    for operation in ("update", "delete", "read"):
        await expect_hold(node, operation, "plugin/new")
    await node.request("update", "plugin/declared")


@pytest.mark.parametrize("path", ["aws/config", "azure", "gcp/config", "ldap/config"])
async def test_auth_method_rejects_rotate_root_during_the_takeover_hold(node, path):
    method = path.partition("/")[0]
    await node.request("update", f"sys/auth/{method}", type=method)
    await start_hold(node)
    assert isinstance(await node.expect_error("update", f"auth/{path}/rotate-root"), ClusterOnHold)


async def test_transit_and_oidc_keys_rotate_only_after_the_takeover_is_activated(node, prefix):
    async def read_keys():
        transit = await node.request("read", f"{prefix}transit/keys/app")
        token = await node.request("read", f"{prefix}identity/oidc/.well-known/keys")
        return transit.data["latest_version"], token.raw.body

    await node.request("update", f"{prefix}sys/mounts/transit", type="transit")
    await node.request("update", f"{prefix}transit/keys/app", auto_rotate_period="1h")
    await node.request("update", f"{prefix}identity/oidc/key/app", algorithm="ES256", allowed_client_ids="*")
    await node.request("update", f"{prefix}identity/oidc/role/app", key="app")
    before = await read_keys()
    await start_hold(node)
    await run_all_work(node, 2 * DAY)
    assert await read_keys() == before
    await activate(node)
    version, published = await read_keys()
    assert (version, published != before[1]) == (2, True)


async def test_pki_revokes_leases_and_rebuilds_its_crl_but_does_not_tidy_during_the_takeover_hold(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    await node.request("update", "pki/root/generate/internal", common_name="ca", key_type="ec", ttl="700h")
    await node.request("update", "pki/roles/app", allow_any_name=True, key_type="ec", generate_lease=True)
    await node.request("update", "pki/config/crl", auto_rebuild=True)
    await node.request("update", "pki/config/auto-tidy", enabled=True, tidy_cert_store=True, safety_buffer="1s")
    await start_hold(node)
    issued = await node.request("update", "pki/issue/app", common_name="a", ttl="1h")
    assert await node.request("update", "sys/leases/revoke", lease_id=issued.secret.lease_id) is None
    path = f"pki/cert/{issued.data['serial_number']}"
    assert (await node.request("read", path)).data["revocation_time"]
    crl = (await node.request("read", "pki/cert/crl")).data["certificate"]
    await run_all_work(node, 3 * DAY)
    assert (await node.request("read", "pki/cert/crl")).data["certificate"] != crl
    assert (await node.request("read", "pki/tidy-status")).data["state"] == "Inactive"
    await activate(node)
    assert (await node.request("read", "pki/tidy-status")).data["state"] != "Inactive"


async def test_tokens_renew_and_expire_and_their_mount_can_be_disabled_during_the_takeover_hold(node):
    await start_hold(node)
    await node.request("update", "sys/auth/approle", type="approle")
    await node.request(
        "update",
        "auth/approle/role/app",
        role_id="app",
        bind_secret_id=False,
        token_bound_cidrs="127.0.0.1",
        token_ttl=60,
    )
    logins = [await node.request("update", "auth/approle/login", "", role_id="app") for _ in range(2)]
    await node.request("update", "auth/token/renew-self", logins[0].auth.client_token, increment=600)
    await run_all_work(node, 61)
    assert len((await node.request("list", "sys/leases/lookup/auth/approle/login")).data["keys"]) == 1
    await node.request("delete", "sys/auth/approle")


async def test_revocation_of_a_lease_whose_plugin_is_missing_is_not_attempted_during_the_takeover_hold(
    node, monkeypatch
):
    def fail(_mount):
        raise BadRequest("the plugin is not installed")

    Accounts().install(node)
    await node.request("update", "sys/mounts/db", type="accounts")
    lease_id = (await node.request("read", "db/creds")).secret.lease_id
    await start_hold(node)
    monkeypatch.setattr(node.core.components.router, "get_route", fail)
    await run_all_work(node, DAY)
    assert node.core.components.leases.get_stored(lease_id).attempts == 0


@pytest.mark.integration
async def test_ldap_login_works_during_the_takeover_hold(node, slapd):
    await start_hold(node)
    await node.request("update", "sys/auth/ldap", type="ldap")
    await node.request(
        "update", "auth/ldap/config", url=slapd.url, binddn=ADMIN, bindpass=ADMIN_PASSWORD, userdn=PEOPLE
    )
    assert (await node.request("update", "auth/ldap/login/ann", "", password="ann-pw")).auth.client_token
